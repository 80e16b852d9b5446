"""Resolve the packages that users of an Airflow release have.

They install it with its constraints file or its image, so they have the dependencies of its release day.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence

from scripts.installer import ROOT, TOOLS, InstallError, run_uv

#: Airflow 3.1.4 is missing because it was withdrawn.
RELEASE_DAYS = {
    "3.1.0": "2025-09-25",
    "3.1.1": "2025-10-27",
    "3.1.2": "2025-11-05",
    "3.1.3": "2025-11-14",
    "3.1.5": "2025-12-12",
    "3.1.6": "2026-01-13",
    "3.1.7": "2026-02-04",
    "3.1.8": "2026-03-11",
    "3.2.0": "2026-04-07",
    "3.2.1": "2026-04-22",
    "3.2.2": "2026-05-29",
    "3.3.0": "2026-07-06",
    "3.3.1": "2026-08-12",
    "3.3.2": "2026-09-17",
    "3.4.0": "2026-11-06",
    "3.4.1": "2026-12-11",
}
_PROVIDERS = ("apprise", "fab", "git", "postgres", "slack", "smtp", "standard")


def resolve_airflow(release: str, python: str, day: str | None, packages: Sequence[str] = ()) -> str:
    """Return the pins of Airflow, common providers and pandas, without regard to Handoff.

    :param python: The oldest Python version that the pins must support.
    :param day: Ignore packages that were published after this day.
    :param packages: Further requirements.
    """
    requirements = [f"apache-airflow-core=={release}", "pandas", "pyarrow", "aiohttp", *packages]
    requirements += [f"apache-airflow-providers-{name}" for name in _PROVIDERS]
    if release.startswith("3.1.") and day:
        # Later versions of pandas do not support SQLAlchemy 1.4.
        requirements.append("pandas<2.2; python_version < '3.13'")
    if release == "3.1.1":
        requirements.append("structlog<25.5")  # Airflow cannot be imported with this version of the same day.
    options = ["--universal", "--python-version", python, "--no-annotate", "--no-header"]
    if day:
        options += ["--exclude-newer", f"{day}T23:59:59Z"]
    options += get_resolver_options(release)
    return run_uv(
        "pip", "compile", "-", *options, stdin="\n".join([*requirements, f"apache-airflow=={release}"])
    )


@functools.cache
def get_resolver_options(release: str) -> tuple[str, ...]:
    """Return the options with which uv can resolve a release."""
    options: list[str] = []
    if not release.replace(".", "").isdecimal():
        # A pre-release pins other pre-releases, which uv accepts only if all are allowed.
        options += ["--prerelease", "allow"]
    try:
        run_uv("pip", "compile", "-", "--no-deps", stdin=f"apache-airflow=={release}")
    except InstallError:
        # The metapackage is sometimes published after the others. Omit it with an impossible Python marker.
        # With an impossible platform, uv would resolve to Airflow 1.
        override = TOOLS / "without-apache-airflow.txt"
        override.write_text("apache-airflow; python_full_version < '3'\n")
        options += ["--override", str(override.relative_to(ROOT))]
    return tuple(options)
