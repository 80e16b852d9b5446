"""Generated documentation and SDK types."""

from __future__ import annotations

import sys
from pathlib import Path

import msgspec
import pytest

from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.wire import reference
from airflow_handoff.wire.requests import OKResponse
from airflow_handoff.wire.values import Request

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture
def script(monkeypatch):
    """The generator script."""
    monkeypatch.syspath_prepend(str(ROOT / "scripts"))
    import generate

    yield generate
    for name in ("generate", "generate_arguments", "generate_docs", "generate_sdks", "generate_tables"):
        del sys.modules[name]


@pytest.mark.slow
def test_nothing_is_out_of_date(script):
    """``python scripts/generate.py`` writes what differs."""
    assert [path.name for path, text in script.render_outputs().items() if path.read_text() != text] == []


@pytest.mark.slow
def test_a_new_message_is_one_class(script, monkeypatch):
    """A new message appears in the reference page and in all SDKs."""

    class WaterPlants(Request, frozen=True, kw_only=True):
        """Water the plants."""

        reply = OKResponse
        room: str
        litres: float | None = None

    WaterPlants.__annotations__.update(
        room=str, litres=float | None
    )  # annotations of a local class cannot be resolved
    for module in (script.generate_docs, script.generate_sdks, reference):
        monkeypatch.setattr(module, "REQUESTS", {**reference.REQUESTS, "WaterPlants": WaterPlants})
    made = {path.name: text for path, text in script.render_outputs().items() if path.read_text() != text}
    assert sorted(made) == ["messages.go", "messages.md", "messages.rs", "requests.py"]
    assert ", [WaterPlants](#waterplants) |" in made["messages.md"]
    assert "Water the plants. Reply: [OKResponse](#okresponse)." in made["messages.md"]
    assert "| `litres` | number or null | no |" in made["messages.md"]
    assert "def WaterPlants(*, room: str, litres: float | None = UNSET)" in made["requests.py"]
    assert "pub litres: Option<f64>," in made["messages.rs"]
    assert 'Litres *float64 `json:"litres,omitempty"`' in made["messages.go"]


def test_rust_structs_do_not_gain_fields(script):
    """Struct literals keep compiling if the schema adds an optional field. A required one is an error."""
    grown = msgspec.defstruct("GetVariable", [("key", str), ("team", str | None, None)])
    assert [field.name for field in script.generate_sdks.list_rust_fields("GetVariable", grown)] == ["key"]
    with pytest.raises(SystemExit, match="team"):
        script.generate_sdks.list_rust_fields(
            "GetVariable", msgspec.defstruct("GetVariable", [("key", str), ("team", str)])
        )


@pytest.mark.skipif(not HAS_COORDINATORS, reason="older Airflows know fewer messages")
def test_supervisor_accepts_built_requests(monkeypatch):
    """The Python builders' output is valid for the supervisor's models."""
    from airflow.sdk.execution_time import comms
    from pydantic import TypeAdapter

    monkeypatch.syspath_prepend(str(ROOT / "sdks" / "python" / "src"))
    from airflow_handoff_sdk import requests

    for name in ("airflow_handoff_sdk.requests", "airflow_handoff_sdk"):
        monkeypatch.setitem(sys.modules, name, sys.modules[name])
    reader = TypeAdapter(comms.ToSupervisor)
    moment = "2026-11-30T10:00:00+00:00"
    for body in (
        requests.SucceedTask(end_date=moment, task_outlets=[], outlet_events=[]),
        requests.RetryTask(end_date=moment, retry_delay_seconds=5.0, retry_reason="busy"),
        requests.DeferTask(classpath="a.B", next_method="n", trigger_kwargs={}, trigger_timeout="PT5S"),
        requests.AwaitInputTask(next_method="n", next_kwargs={"a": 1}),
        requests.RescheduleTask(reschedule_date=moment, end_date=moment),
        requests.TaskState(state="skipped", end_date=moment),
        requests.GetXCom(key="k", dag_id="d", run_id="r", task_id="t"),
    ):
        assert type(reader.validate_python(body)).__name__ == body["type"]
