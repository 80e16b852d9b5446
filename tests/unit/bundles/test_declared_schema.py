"""A bundle declares the schema with task arguments, and only a native Dag is parsed."""

from __future__ import annotations

import pytest

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff.bundles.build import build_bundle
from airflow_handoff.bundles.metadata import BundleMetadata, Sdk
from airflow_handoff.exceptions import BundleError


@pytest.mark.parametrize(
    "language", ["python", pytest.param("go", marks=[pytest.mark.slow, pytest.mark.needs("go")])]
)
def test_the_older_schema_is_an_option(tmp_path, language):
    """Airflow's coordinator removes the arguments of a bundle that declares it."""
    project = tmp_path / "purge"
    write_starter(language, project)
    metadata = build_bundle(project, None, None, print).metadata
    assert (metadata.schema_version, metadata.may_define_dags) == ("2026-10-30", False)
    assert (
        build_bundle(project, None, None, print, schema="2026-06-16").metadata.schema_version == "2026-06-16"
    )


def test_a_native_dag_cannot_declare_the_older_schema(tmp_path):
    """Airflow could not parse it."""
    (tmp_path / "main.py").write_text(
        "from airflow_handoff_sdk import dag, task\n"
        "@task\ndef work(): ...\n"
        "@dag(schedule=None)\ndef sales():\n    work()\n"
        "sales()\n"
    )
    with pytest.raises(BundleError, match=r"requires Airflow 3\.4"):
        build_bundle(tmp_path, None, None, print, schema="2026-06-16")


def test_a_bundle_of_another_sdk_may_define_dags():
    """Its manifest need not say so."""
    sdk = Sdk(language="go", supervisor_schema_version="2026-10-30")
    assert BundleMetadata(sdk=sdk).may_define_dags
