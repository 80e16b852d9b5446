"""The Airflow Dags of ``dropin_standard.py``, with only the import changed."""

from __future__ import annotations

from pathlib import Path

source = Path(__file__).with_name("dropin_standard.py").read_text()
ours = source.replace("airflow.providers.standard.operators.hitl", "airflow_handoff.operators.hitl")
exec(compile(ours, __file__, "exec"))
