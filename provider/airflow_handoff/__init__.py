"""Human-in-the-loop approvals and non-Python tasks for Apache Airflow.

The package has three parts:

- Human-in-the-loop: ``operators``, ``decorators`` and ``notifications`` for Dags, the rules in ``hitl``, the
  API server plugin in ``server``, and ``client`` and ``testing``.
- Non-Python tasks: ``coordinators``, which run the programs in ``bundles`` over the protocol in ``wire``.
- Capability manifests: ``capabilities`` checks and renders them, and ``conformance`` verifies their claims.

This module imports nothing: Airflow discovers providers very early, and an import cycle here would
break ``airflow`` itself.
"""

__version__: str


def __getattr__(name: str) -> str:
    """Look up the installed version on first use."""
    if name != "__version__":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from importlib.metadata import PackageNotFoundError, version  # noqa: TID251 - Handoff's version

    try:
        installed_version = version("airflow-provider-handoff")
    except PackageNotFoundError:  # Imported from a source tree without being installed.
        installed_version = "0.dev0"
    globals()[name] = installed_version
    return installed_version
