"""Check Handoff's changes to Airflow against the installed version and the configuration."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from itertools import chain

from airflow_handoff._airflow.patches import PATCHES
from airflow_handoff._airflow.supervisor.native import unmapped_bundles
from airflow_handoff._airflow.supervisor.probe import incompatibilities
from airflow_handoff.compat.settings import switch
from airflow_handoff.doctor.finding import Finding

#: What is possible while each setting is off.
_PROTECTIONS = {
    "start_check": "a user can get past an approval by marking the next task as successful",
    "guard_partial_clears": "a user can change the input of an approval and keep its votes",
}


def check_patches() -> Iterator[Finding]:
    """Report each patch that applies here, and whether Airflow still has the members that it needs."""
    for patch in chain.from_iterable(PATCHES.values()):
        if not patch.applies():
            continue
        if patch.setting in _PROTECTIONS and not switch(patch.setting):
            message = f"disabled by [handoff] {patch.setting}, so {_PROTECTIONS[patch.setting]}"
            yield Finding(
                "guard-off", "warning", patch.name, message, f"set [handoff] {patch.setting} = True"
            )
        elif patch.setting and not switch(patch.setting):
            yield Finding("airflow-change", "ok", patch.name, f"disabled by [handoff] {patch.setting}")
        elif problems := incompatibilities(patch.requires):
            advice = "upgrade Handoff, or use a supported Airflow version"
            yield Finding("airflow-incompatible", "error", patch.name, "; ".join(problems), advice)
        else:
            yield Finding("airflow-change", "ok", patch.name, patch.change)


def check_unchecked_starts(errors: Mapping[str, int]) -> Iterator[Finding]:
    """Report the starts that an API server process allowed after an error, given by the type of error."""
    if errors:
        counts = ", ".join(f"{count} after {name}" for name, count in errors.items())
        message = f"this process let tasks start without checking for approvals: {counts}"
        yield Finding("start-unchecked", "error", "start-check", message, "check the API server log")


def check_dag_parsers() -> Iterator[Finding]:
    """Report Dag bundles for which Airflow cannot choose a coordinator to parse native Dags."""
    try:
        bundles = unmapped_bundles()
    except Exception:  # The runtime checks report invalid coordinator settings.
        return
    for bundle, fallback in bundles.items():
        effect = (
            f"Handoff patches Airflow to use {fallback!r}" if fallback else "programs cause import errors"
        )
        message = f"several coordinators could parse its native Dags, so {effect}"
        advice = f"add {json.dumps({bundle: fallback or 'COORDINATOR'})} to [sdk] dag_bundle_to_coordinator"
        yield Finding("ambiguous-parser", "warning", f"Dag bundle {bundle!r}", message, advice)
