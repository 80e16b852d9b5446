"""The table of Python values, and the Python SDK's test context."""

from __future__ import annotations

import importlib
from datetime import date
from decimal import Decimal

import pytest
from tests.unit.sdks import value_table

from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="uses the serializer of the task SDK")


@pytest.fixture
def sdk(monkeypatch):
    """The Python SDK."""
    monkeypatch.syspath_prepend(str(python_sdk_path()))
    importlib.import_module("airflow_handoff_sdk.jsonsafe")
    return importlib.import_module("airflow_handoff_sdk")


def test_cases_match_airflows_serializer():
    """Regenerate them with ``python -m tests.unit.sdks.value_table``."""
    assert [path.name for path, text in value_table.cases().items() if path.read_text() != text] == []


def test_airflow_reads_what_the_sdk_writes(sdk):
    """A decimal keeps more digits than a float has."""
    from airflow.sdk.serde import deserialize

    values = [row[-1] for row in value_table.VALID.values()] + [Decimal("0.12345678901234567890123")]
    assert deserialize(sdk.jsonsafe.serialize(values)) == values


def test_forwarded_dataclass_keeps_its_class(sdk):
    """It becomes a plain dict if its fields change, because the class would not accept them."""
    order = sdk.jsonsafe.revive(value_table.serialized(value_table.Order(**value_table.ORDER)))
    assert order == value_table.ORDER
    assert sdk.jsonsafe.serialize(order)["__classname__"] == "shop.Order"
    order["note"] = "new"
    assert "__classname__" not in sdk.jsonsafe.serialize(order)


def test_test_context(sdk):
    """A task reads its inputs, and the test reads what it pushed."""

    def price(ctx, due: date):
        sdk.current_context().xcom.push("host", ctx.connection(ctx.variables.get("conn")).host)
        return [ctx.xcom.pull("quote") * ctx.params["count"], due]

    context = sdk.TestContext(
        params={"count": 3},
        xcoms={"quote": Decimal("0.10")},
        variables={"conn": "db"},
        connections={"db": {"host": "db.example"}},
    )
    assert context.run(price, due="2027-01-15") == [Decimal("0.30"), date(2027, 1, 15)]
    assert context.xcom.pull(key="host") == "db.example"
    with pytest.raises(sdk.NotFound):
        context.variables.get("missing")
    with pytest.raises(sdk.NotJsonSafe):
        context.run(lambda: b"bytes")


def test_version_matches_the_package_metadata(sdk):
    """Bundles record ``__version__``, and the conformance evidence records the version in the metadata."""
    assert f'version = "{sdk.__version__}"' in (python_sdk_path().parent / "pyproject.toml").read_text()


def test_test_context_runs_an_async_task(sdk):
    """So does a worker."""

    async def double(number: int):
        return 2 * number

    assert sdk.TestContext().run(double, number=2) == 4
