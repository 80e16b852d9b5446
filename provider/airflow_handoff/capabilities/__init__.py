"""
Validate the capability manifests of language SDKs and render compatibility matrices.

A manifest (``capabilities.yaml``) is read as a :class:`~airflow_handoff.capabilities.document.Document` and
validated by ``checks/``. It is combined with the list of dimensions and the test evidence into
:class:`~airflow_handoff.capabilities.claims.Claims`, which ``render/`` formats.
:mod:`~airflow_handoff.capabilities.manifest` defines the structure of a manifest and its JSON Schema.
"""
