"""Render a conformance report as text, JSON, JUnit XML or HTML."""

from __future__ import annotations

import html
import json
import re
from collections import Counter
from collections.abc import Iterator
from xml.etree import ElementTree

from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.capabilities.dimensions import TIERS
from airflow_handoff.conformance.target import TASKS
from airflow_handoff.conformance.verdict import FAILING_VERDICTS, CaseVerdict, Report, Verdict

#: Lines of a trace that the text report shows.
MAX_TRACE_LINES = 40
#: Characters that are not allowed in XML 1.0.
_INVALID_XML_CHARACTERS = re.compile(r"[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def format_case(case_verdict: CaseVerdict) -> Iterator[str]:
    """Yield the verdict and reasons for a case as text, with the protocol trace if the case failed."""
    case = case_verdict.result.case
    details = f"({case.proves}, {case.tier}, {case_verdict.result.seconds:.2f} s)"
    yield f"{case_verdict.verdict.value.upper()}  {case.name}  {details}"
    for reason in case_verdict.reasons:
        yield from (f"    {line}" for line in reason.splitlines())
    has_failed = case_verdict.verdict in FAILING_VERDICTS and case_verdict.verdict is not Verdict.STALE
    if not has_failed:
        return
    yield f"    why: {' '.join(case.why.split())}"
    yield f"    more: handoff conformance explain {case.name}"
    for process_index, record in enumerate(case_verdict.result.records):
        lines = list(record.format_trace())
        if not lines:  # The case only inspects the bundle.
            continue
        label = "trace, second process" if process_index else "trace"
        yield f"    {label}:"
        for line in lines[:MAX_TRACE_LINES]:
            yield f"      {line}"
        if len(lines) > MAX_TRACE_LINES:
            yield f"      ... {len(lines) - MAX_TRACE_LINES} more"


def format_failures(report: Report) -> Iterator[str]:
    """Yield the failures grouped by cause, most frequent first, and then the missing tasks."""
    missing_task_counts: Counter[str] = Counter()
    failures_by_cause: dict[tuple[Verdict, str, str], list[CaseVerdict]] = {}
    for case_verdict in report.verdicts:
        if case_verdict.result.lacks_task and case_verdict.verdict is Verdict.FAIL:
            missing_task_counts[case_verdict.result.case.task] += 1
        elif case_verdict.verdict in FAILING_VERDICTS or case_verdict.verdict is Verdict.KNOWN:
            failures_by_cause.setdefault(_identify_cause(case_verdict), []).append(case_verdict)
    for failures in sorted(failures_by_cause.values(), key=len, reverse=True):
        simplest = min(failures, key=_rank_by_simplicity)
        yield from format_case(simplest)
        other_names = [
            case_verdict.result.case.name for case_verdict in failures if case_verdict is not simplest
        ]
        if other_names:
            yield f"    and {len(other_names)} more for this reason: {', '.join(other_names)}"
    for task, count in missing_task_counts.items():
        cases = format_count_with_noun(count, "case")
        yield f"FAIL  {cases}: the target does not have the task `{task}`. {TASKS[task]}"


def _identify_cause(case_verdict: CaseVerdict) -> tuple[Verdict, str, str]:
    """Return what failures with one cause have in common. A wrong value is specific to its dimension."""
    result = case_verdict.result
    location, _, problem = "".join(case_verdict.reasons[:1]).rpartition(": ")
    breaks_protocol = any(record.startup_failure or record.violations for record in result.records)
    dimension = result.case.proves if location and not breaks_protocol else ""
    return case_verdict.verdict, problem, dimension


def _rank_by_simplicity(case_verdict: CaseVerdict) -> tuple[bool, int]:
    """Sort the simplest cases first, starting with the handshake that all others depend on."""
    result = case_verdict.result
    entry_count = sum(len(record.entries) for record in result.records)
    return result.case.area != "handshake", entry_count


def format_summary(report: Report) -> Iterator[str]:
    """Yield the results per tier, the unproven claims and the overall result."""
    columns = [
        verdict.value for verdict in Verdict if any(counts[verdict.value] for counts in report.tiers.values())
    ]
    widths = [max(len(name), 5) for name in columns]
    yield "tier    " + "  ".join(name.rjust(width) for name, width in zip(columns, widths, strict=True))
    for tier in TIERS:
        cells = (
            str(report.tiers[tier][name]).rjust(width) for name, width in zip(columns, widths, strict=True)
        )
        yield f"{tier:8}" + "  ".join(cells)
    yield from _explain_inapplicable_cases(report)
    for name in report.unproven:
        yield f"UNPROVEN  `{name}` is claimed but no case verified it: {report.explain_unproven(name)}"
    name = " ".join(part for part in (report.sdk, report.sdk_version) if part)
    conclusion = (
        f"{name} (schema {report.schema}): {format_count_with_noun(len(report.verdicts), 'case')} in "
        f"{report.seconds:.1f} s; {_describe_outcome(report)}."
    )
    if report.claims is None:
        conclusion += " No manifest was given, so no claims were checked."
    yield conclusion


def _describe_outcome(report: Report) -> str:
    if report.exit_code == 3:
        return "no result because of an internal error in the test suite"
    if report.claims is not None:
        if report.exit_code == 0:
            return "the SDK conforms"
        return "the SDK does not conform to its manifest"
    passed_count = _count_verdicts(report, {Verdict.PASS})
    if report.exit_code == 0:
        return f"{passed_count} passed"
    return f"{passed_count} passed, {len(report.failures)} failed"


def _count_verdicts(report: Report, verdicts: set[Verdict]) -> int:
    return sum(case_verdict.verdict in verdicts for case_verdict in report.verdicts)


def _explain_inapplicable_cases(report: Report) -> Iterator[str]:
    """Explain why MUST cases did not apply, so that they are not mistaken for passes."""
    reasons = Counter(
        "; ".join(case_verdict.reasons)
        for case_verdict in report.verdicts
        if case_verdict.verdict is Verdict.NOT_APPLICABLE and case_verdict.result.case.tier == "MUST"
    )
    for reason, count in reasons.items():
        yield f"not applicable ({count} MUST): {reason}"


def render_json(report: Report) -> str:
    """Return the report as JSON text, with the protocol traces of failed cases."""
    document = {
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
        "cases": [_dump_case(case_verdict) for case_verdict in report.verdicts],
    }
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _dump_case(case_verdict: CaseVerdict) -> dict[str, object]:
    case = case_verdict.result.case
    fields: dict[str, object] = {
        "case": case.name,
        "proves": case.proves,
        "tier": case.tier,
        "verdict": case_verdict.verdict.value,
        "reasons": list(case_verdict.reasons),
        "seconds": round(case_verdict.result.seconds, 3),
    }
    if case_verdict.verdict in FAILING_VERDICTS:
        fields["trace"] = [line for record in case_verdict.result.records for line in record.format_trace()]
    return fields


def render_junit(report: Report) -> str:
    """Return the report as JUnit XML."""
    failing_verdicts = {Verdict.FAIL, Verdict.STALE, Verdict.UNPROVEN}
    skipped_verdicts = {Verdict.NOT_APPLICABLE, Verdict.UNCLAIMED, Verdict.KNOWN}
    suite = ElementTree.Element("testsuite", {
        "name": f"conformance of {report.sdk}",
        "tests": str(len(report.verdicts) + len(report.unproven)),
        "failures": str(_count_verdicts(report, failing_verdicts) + len(report.unproven)),
        "errors": str(_count_verdicts(report, {Verdict.FAULT})),
        "skipped": str(_count_verdicts(report, skipped_verdicts)),
        "time": f"{report.seconds:.3f}",
    })  # fmt: skip
    for case_verdict in report.verdicts:
        case = case_verdict.result.case
        element = ElementTree.SubElement(
            suite,
            "testcase",
            {"classname": case.area, "name": case.name, "time": f"{case_verdict.result.seconds:.3f}"},
        )
        message = "; ".join(case_verdict.reasons)
        if case_verdict.verdict in failing_verdicts or case_verdict.verdict is Verdict.FAULT:
            tag = "error" if case_verdict.verdict is Verdict.FAULT else "failure"
            child = ElementTree.SubElement(
                element, tag, {"type": case_verdict.verdict.value, "message": message}
            )
            child.text = "\n".join(format_case(case_verdict))
        elif case_verdict.verdict in skipped_verdicts:
            ElementTree.SubElement(
                element, "skipped", {"message": f"{case_verdict.verdict.value}: {message}"}
            )
    for name in report.unproven:
        element = ElementTree.SubElement(suite, "testcase", {"classname": "unproven", "name": name})
        ElementTree.SubElement(element, "failure", {"type": "unproven", "message": "claimed but not tested"})
    ElementTree.indent(suite)
    text = ElementTree.tostring(suite, encoding="unicode", xml_declaration=True)
    return _INVALID_XML_CHARACTERS.sub(lambda match: f"\\u{ord(match[0]):04x}", text) + "\n"


def render_html(report: Report) -> str:
    """Return the report as a self-contained HTML page."""
    rows = []
    for case_verdict in report.verdicts:
        case = case_verdict.result.case
        details = html.escape("\n".join(format_case(case_verdict)))
        if case_verdict.verdict in FAILING_VERDICTS:
            css_class = "red"
        elif case_verdict.verdict is Verdict.PASS:
            css_class = "ok"
        else:
            css_class = "still"
        body = f"<details><summary>{html.escape(case.name)}</summary><pre>{details}</pre></details>"
        rows.append(
            f'<tr class="{css_class}"><td>{html.escape(case_verdict.verdict.value)}</td><td>{body}</td>'
            f"<td>{html.escape(case.proves)}</td><td>{case.tier}</td>"
            f"<td>{case_verdict.result.seconds:.2f} s</td></tr>"
        )
    summary = html.escape("\n".join(format_summary(report)))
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
