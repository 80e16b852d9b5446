"""Airflow deactivates all Dags at the location of an import error."""

from __future__ import annotations

import pytest

from airflow_handoff._supervisor.import_errors import relocate_errors


@pytest.mark.parametrize(
    ("dags", "errors", "expected"),
    [
        ([{}], {"sales": "cycle"}, {"sales/invalid-dags": "cycle"}),
        ([], {"sales": "cycle"}, {"sales": "cycle"}),
        ([{}], None, None),
    ],
)
def test_errors_move_only_if_a_dag_is_valid(dags, errors, expected):
    """The separate location is always reported as parsed, so that Airflow deletes a fixed error."""
    result = relocate_errors({"serialized_dags": dags, "import_errors": errors}, "sales")
    assert (result["import_errors"], result["parsed_definitions"]) == (expected, ["sales/invalid-dags"])
