"""Render a conformance report as text, JSON, JUnit XML or HTML."""

from __future__ import annotations

import html
import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

from airflow_handoff.capabilities.dimensions import TIERS
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.conformance.verdict import RED, CaseVerdict, Report, Verdict

#: Lines of a trace that the text report shows.
TRACE_LINES = 40
#: Characters that are not allowed in XML 1.0.
_NO_XML = re.compile(r"[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def case_lines(result: CaseVerdict, *, trace: bool = True) -> Iterator[str]:
    """
    Yield the verdict and reasons for a case as text.

    :param trace: Include the protocol trace if the case failed.
    """
    case = result.result.case
    details = f"({case.proves}, {case.tier}, {result.result.seconds:.2f} s)"
    yield f"{result.verdict.value.upper()}  {case.name}  {details}"
    for reason in result.reasons:
        yield from (f"    {line}" for line in reason.splitlines())
    if result.verdict not in RED or not trace or result.verdict is Verdict.STALE:
        return
    yield f"    why: {' '.join(case.why.split())}"
    yield f"    more: handoff conformance explain {case.name}"
    for number, record in enumerate(result.result.records):
        lines = list(record.lines())
        if not lines:  # The case only inspects the bundle.
            continue
        yield f"    trace{', second process' if number else ''}:"
        for line in lines[:TRACE_LINES]:
            yield f"      {line}"
        if len(lines) > TRACE_LINES:
            yield f"      ... {len(lines) - TRACE_LINES} more"


def red_lines(report: Report) -> Iterator[str]:
    """Yield the failures grouped by cause, most frequent first, and then the missing tasks."""
    lacking: dict[str, int] = {}
    causes: dict[Any, list[CaseVerdict]] = {}
    for one in report.verdicts:
        if one.result.lacks_task and one.verdict is Verdict.FAIL:
            lacking[one.result.case.task] = lacking.get(one.result.case.task, 0) + 1
        elif one.verdict in RED or one.verdict is Verdict.KNOWN:
            # Drop the prefix that identifies the message or value.
            cause = "".join(one.reasons[:1]).rpartition(": ")[2]
            causes.setdefault((one.verdict, cause), []).append(one)
    for same in sorted(causes.values(), key=len, reverse=True):
        simplest = min(same, key=_length)
        yield from case_lines(simplest)
        others = [one.result.case.name for one in same if one is not simplest]
        if others:
            yield f"    and {len(others)} more for this reason: {', '.join(others)}"
    for task, count in lacking.items():
        cases = f"{count} case{'s' if count != 1 else ''}"
        yield f"FAIL  {cases}: the target does not have the task `{task}`. {TASKS[task]}"


def _length(one: CaseVerdict) -> tuple[bool, int]:
    """Sort the simplest cases first, starting with the handshake that all others depend on."""
    return one.result.case.area != "handshake", sum(len(record.entries) for record in one.result.records)


def summary_lines(report: Report) -> Iterator[str]:
    """Yield the results per tier, the unproven claims and the overall result."""
    shown = [verdict.value for verdict in Verdict if any(t[verdict.value] for t in report.tiers.values())]
    widths = [max(len(name), 5) for name in shown]
    yield "tier    " + "  ".join(name.rjust(w) for name, w in zip(shown, widths, strict=True))
    for tier in TIERS:
        cells = (str(report.tiers[tier][name]).rjust(w) for name, w in zip(shown, widths, strict=True))
        yield f"{tier:8}" + "  ".join(cells)
    yield from _not_applicable_lines(report)
    for name in report.unproven:
        yield f"UNPROVEN  `{name}` is claimed but no case verified it: {report.why_unproven(name)}"
    passed = sum(one.verdict is Verdict.PASS for one in report.verdicts)
    outcome = {
        0: "the SDK conforms" if report.claims is not None else f"{passed} passed",
        1: "the SDK does not conform to its manifest"
        if report.claims is not None
        else f"{passed} passed, {len(report.red)} failed",
        3: "no result because of an internal error in the test suite",
    }
    named = "" if report.claims is not None else " No manifest was given, so no claims were checked."
    name = " ".join(part for part in (report.sdk, report.sdk_version) if part)
    count = len(report.verdicts)
    yield (
        f"{name} (schema {report.schema}): {count} case{'s' if count != 1 else ''} in "
        f"{report.seconds:.1f} s; {outcome[report.exit_code]}.{named}"
    )


def _not_applicable_lines(report: Report) -> Iterator[str]:
    """Explain why MUST cases did not apply, so that they are not mistaken for passes."""
    reasons = Counter(
        "; ".join(one.reasons)
        for one in report.verdicts
        if one.verdict is Verdict.SILENT and one.result.case.tier == "MUST"
    )
    for reason, count in reasons.items():
        yield f"not applicable ({count} MUST): {reason}"


def to_data(report: Report, *, traces: bool = False) -> dict[str, Any]:
    """
    Return the report as a dictionary.

    :param traces: Include the protocol traces of failed cases.
    """
    return {
        "sdk": report.sdk,
        "sdk_version": report.sdk_version,
        "supervisor_schema_version": report.schema,
        "exit_code": report.exit_code,
        "seconds": round(report.seconds, 3),
        "tiers": report.tiers,
        "unproven": list(report.unproven),
        "dimensions": {
            name: {"passed": list(proof.passed), "failed": list(proof.failed)}
            for name, proof in sorted(report.dimensions.items())
        },
        "cases": [
            {
                "case": one.result.case.name,
                "proves": one.result.case.proves,
                "tier": one.result.case.tier,
                "verdict": one.verdict.value,
                "reasons": list(one.reasons),
                "seconds": round(one.result.seconds, 3),
                **({"trace": _trace(one)} if traces and one.verdict in RED else {}),
            }
            for one in report.verdicts
        ],
    }


def to_json(report: Report) -> str:
    """Return the report as JSON text."""
    return json.dumps(to_data(report, traces=True), indent=2, ensure_ascii=False) + "\n"


def to_junit(report: Report) -> str:
    """Return the report as JUnit XML."""
    failing = {Verdict.FAIL, Verdict.STALE, Verdict.UNPROVEN}
    skipped = {Verdict.SILENT, Verdict.UNCLAIMED, Verdict.KNOWN}
    suite = ElementTree.Element("testsuite", {
        "name": f"conformance of {report.sdk}",
        "tests": str(len(report.verdicts) + len(report.unproven)),
        "failures": str(sum(one.verdict in failing for one in report.verdicts) + len(report.unproven)),
        "errors": str(sum(one.verdict is Verdict.FAULT for one in report.verdicts)),
        "skipped": str(sum(one.verdict in skipped for one in report.verdicts)),
        "time": f"{report.seconds:.3f}",
    })  # fmt: skip
    for one in report.verdicts:
        case = one.result.case
        element = ElementTree.SubElement(
            suite,
            "testcase",
            {"classname": case.area, "name": case.name, "time": f"{one.result.seconds:.3f}"},
        )
        message = "; ".join(one.reasons)
        if one.verdict in failing or one.verdict is Verdict.FAULT:
            kind = "error" if one.verdict is Verdict.FAULT else "failure"
            child = ElementTree.SubElement(element, kind, {"type": one.verdict.value, "message": message})
            child.text = "\n".join(case_lines(one))
        elif one.verdict in skipped:
            ElementTree.SubElement(element, "skipped", {"message": f"{one.verdict.value}: {message}"})
    for name in report.unproven:
        element = ElementTree.SubElement(suite, "testcase", {"classname": "unproven", "name": name})
        ElementTree.SubElement(element, "failure", {"type": "unproven", "message": "claimed but not tested"})
    ElementTree.indent(suite)
    text = ElementTree.tostring(suite, encoding="unicode", xml_declaration=True)
    return _NO_XML.sub(lambda found: f"\\u{ord(found[0]):04x}", text) + "\n"


def to_html(report: Report) -> str:
    """Return the report as a self-contained HTML page."""
    rows = []
    for one in report.verdicts:
        case = one.result.case
        details = html.escape("\n".join(case_lines(one)))
        kind = "red" if one.verdict in RED else "ok" if one.verdict is Verdict.PASS else "still"
        body = f"<details><summary>{html.escape(case.name)}</summary><pre>{details}</pre></details>"
        rows.append(
            f'<tr class="{kind}"><td>{html.escape(one.verdict.value)}</td><td>{body}</td>'
            f"<td>{html.escape(case.proves)}</td><td>{case.tier}</td><td>{one.result.seconds:.2f} s</td></tr>"
        )
    summary = html.escape("\n".join(summary_lines(report)))
    title = html.escape(f"Conformance of {report.sdk} {report.sdk_version}")
    return (
        f'<!doctype html>\n<html lang="en"><head><meta charset="utf-8"><title>{title}</title><style>{_STYLE}'
        f"</style></head><body><h1>{title}</h1><pre>{summary}</pre><table><thead><tr><th>Verdict</th><th>Case"
        "</th><th>Dimension</th><th>Tier</th><th>Time</th></tr></thead><tbody>\n"
        + "\n".join(rows)
        + "\n</tbody></table></body></html>\n"
    )


_STYLE = (
    "body{font:15px/1.5 system-ui,sans-serif;margin:2rem auto;max-width:70rem;padding:0 1rem}"
    "table{border-collapse:collapse;width:100%}td,th{border-bottom:1px solid #ddd;padding:.3rem;"
    "text-align:left;vertical-align:top}pre{overflow-x:auto;background:#f6f6f6;padding:.6rem}"
    ".red td:first-child{color:#a40000;font-weight:600}.ok td:first-child{color:#1a6b1a}"
    ".still td:first-child{color:#555}summary{cursor:pointer}"
)


def _trace(one: CaseVerdict) -> list[str]:
    return [line for record in one.result.records for line in record.lines()]
