"""
Validate the capability manifests of language SDKs and render compatibility matrices.

A manifest (``capabilities.yaml``) is read as a :class:`~airflow_handoff.capabilities.document.Document` and
validated by ``checks/``. It is combined with the list of dimensions and the test evidence into
:class:`~airflow_handoff.capabilities.claims.Claims`, which ``render/`` formats. These modules avoid Pydantic
so that pre-commit hooks start quickly. :mod:`~airflow_handoff.capabilities.manifest` provides equivalent
Pydantic models and the JSON Schema.
"""
