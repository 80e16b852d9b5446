"""Collect the explanations and findings of Dags, for ``handoff check`` and for tests."""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from airflow_handoff._airflow import dagfiles
from airflow_handoff._checks.checks import CHECKS, DagFinding, check_dag
from airflow_handoff._checks.explanation import (
    explain_unguarded_input,
    format_explanation,
    serialize_explanation,
)
from airflow_handoff._checks.prediction import CheckedDag
from airflow_handoff._utils.suggestions import format_suggestion
from airflow_handoff._utils.text import abbreviate_names, format_count_with_noun
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.testing import missing_modules

if TYPE_CHECKING:
    from airflow.sdk import DAG

log = logging.getLogger(__name__)

_DAG_ERROR = re.compile(r"Dag (\S+): (.*)", re.DOTALL)
_WORD = re.compile(r"[^\W\d_]+|\d+")


class FileError(msgspec.Struct, frozen=True):
    """Why a file or one of its Dags was not checked."""

    file: str
    line: int | None
    message: str

    def format_line(self, severity: str) -> str:
        """Return its location, *severity* and its message."""
        location = f"{self.file}:{self.line}" if self.line else self.file
        return f"{location}: {severity}: {self.message}"


@dataclass
class Report:
    """The result of checking some Dags.

    :param requests: The facts of each HITL task among the *explanations*, as JSON values.
    :param warnings: The files that lack a module, if that is allowed.
    """

    dag_ids: list[str] = field(default_factory=list)
    explanations: list[str] = field(default_factory=list)
    requests: list[dict[str, Any]] = field(default_factory=list)
    findings: list[DagFinding] = field(default_factory=list)
    errors: list[FileError] = field(default_factory=list)
    warnings: list[FileError] = field(default_factory=list)

    def add_dag(
        self, dag: DAG, ignored: Collection[str] = (), key_chains: Sequence[dagfiles.KeyChain] = ()
    ) -> None:
        """Check a Dag, and omit the findings that *ignored* has as ``NAME`` or ``NAME:DAG.TASK``.

        A finding that fails a task is reported all the same.
        """
        file = _shorten_path(dag.fileloc)
        checked = CheckedDag(dag, key_chains)
        self.dag_ids.append(dag.dag_id)
        findings = check_dag(checked)
        for finding in findings:
            if {finding.name, f"{finding.name}:{dag.dag_id}.{finding.task_id}"}.isdisjoint(ignored):
                self.findings.append(msgspec.structs.replace(finding, file=file))
            elif finding.fails_task:
                call = f'ignore_findings({finding.task_id}, "{finding.name}")'
                remedy = f"--ignore does not prevent that failure. If the Dag is right, call `{call}` in it."
                self.findings.append(msgspec.structs.replace(finding, file=file, remedy=remedy))
        invalid_ids = {finding.task_id for finding in findings if finding.name == "invalid-argument"}
        for prediction in checked.predictions:
            if prediction.request.task_id not in invalid_ids:
                self.explanations.append(format_explanation(prediction))
                self.requests.append({"file": file, **serialize_explanation(prediction)})
        self.explanations += filter(None, map(explain_unguarded_input, checked.tasks))

    def format_findings(self) -> list[str]:
        """Return a line for each distinct mistake."""
        return merge_repeats(
            Occurrence(finding.dag_id, f"{finding.name} {finding.task_id} {finding.message}", str(finding))
            for finding in self.findings
        )

    def format_errors(self) -> list[str]:
        """Return a line for each warning, and for each distinct error."""
        errors = []
        for error in self.errors:
            match = _DAG_ERROR.match(error.message)
            dag_id, mistake = match.groups() if match else ("", "")
            errors.append(Occurrence(dag_id, mistake, error.format_line("error")))
        return [warning.format_line("warning: not checked") for warning in self.warnings] + merge_repeats(
            errors
        )

    def format_summary(self) -> str:
        """Return one line with the counts."""
        dags = format_count_with_noun(len(self.dag_ids), "Dag")
        requests = format_count_with_noun(len(self.requests), "request")
        findings = format_count_with_noun(len(self.findings), "finding") if self.findings else "no findings"
        errors = f", {format_count_with_noun(len(self.errors), 'error')}" if self.errors else ""
        summary = f"Checked {dags} with {requests}: {findings}{errors}."
        if self.warnings:
            summary += f" Skipped {format_count_with_noun(len(self.warnings), 'file')} with a missing module."
        return summary

    def serialize(self) -> dict[str, Any]:
        """Return the output of ``--json``."""
        return {
            "dags": self.dag_ids,
            "requests": self.requests,
            "findings": msgspec.to_builtins(self.findings),
            "errors": msgspec.to_builtins(self.errors),
            "warnings": msgspec.to_builtins(self.warnings),
        }


def check_paths(
    paths: Sequence[Path], ignored: Collection[str] = (), *, allow_missing_modules: bool = False
) -> Report:
    """Import and check Dag files and folders. An error in one file does not stop the others.

    :param allow_missing_modules: Whether a missing module is a warning in a file without requests.
    :raises HandoffError: If *ignored* has an unknown name, or there is no Dag.
    """
    names = [check.name for check in CHECKS]
    for name in (entry.partition(":")[0] for entry in ignored):
        if name not in names:
            raise HandoffError(
                f"There is no finding {name!r}{format_suggestion(name, names, list_choices=True)}"
            )
    with dagfiles.record_key_chains() as key_chains:
        dags, failures = dagfiles.import_dags(paths)
    # Only its program can parse a native Dag.
    failures = [failure for failure in failures if failure.file.suffix in (".py", ".zip")]
    if not dags and not failures:
        raise HandoffError(f"No Dag was found in {', '.join(map(str, paths))}.")
    report = Report()
    for failure in failures:
        is_allowed = allow_missing_modules and missing_modules.lacks_unrelated_module(failure)
        (report.warnings if is_allowed else report.errors).append(_describe_failure(failure))
    for dag in dags:
        try:
            report.add_dag(dag, ignored, key_chains)
        except Exception as error:
            log.exception("Cannot check Dag %s.", dag.dag_id)
            message = f"Cannot check Dag {dag.dag_id}: {type(error).__name__}: {error}"
            report.errors.append(FileError(_shorten_path(dag.fileloc), None, message))
    return report


def _describe_failure(failure: dagfiles.ImportFailure) -> FileError:
    message = failure.cause
    if folder := missing_modules.find_import_folder(failure):
        message += f"\nAdd the folder {_shorten_path(folder)!r} to PYTHONPATH."
    return FileError(_shorten_path(failure.file), failure.line, message)


def collect_findings(dag: DAG) -> list[DagFinding]:
    """Return the findings of a Dag that a test is about to run. This never fails the test."""
    report = Report()
    try:
        report.add_dag(dag)
    except Exception:
        log.warning("Cannot check Dag %s.", dag.dag_id, exc_info=True)
    return report.findings


def _shorten_path(file: str | Path) -> str:
    path = Path(file)
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)


class Occurrence(NamedTuple):
    """A finding or an error.

    :param dag_id: Empty if it is about a whole file.
    :param mistake: The part of its *line* that does not say where it is.
    """

    dag_id: str
    mistake: str
    line: str


def merge_repeats(occurrences: Iterable[Occurrence]) -> list[str]:
    """Return one line for each mistake, with the number of other Dags that have it."""
    groups: list[list[Occurrence]] = []
    group_by_text: dict[str, list[Occurrence]] = {}
    for occurrence in occurrences:
        texts = (occurrence.mistake, _mask_dag_words(occurrence)) if occurrence.dag_id else ()
        group = next((group_by_text[text] for text in texts if text in group_by_text), None)
        if group is None or group[-1].dag_id == occurrence.dag_id:
            group = []
            groups.append(group)
        group.append(occurrence)
        group_by_text |= dict.fromkeys(texts, group)
    return [first.line + _describe_others(others) for first, *others in groups]


def _mask_dag_words(occurrence: Occurrence) -> str:
    """Hide the words of the Dag's ID, because a factory often puts them in the IDs of its tasks too."""
    words = set(_WORD.findall(occurrence.dag_id))
    masked = _WORD.sub(lambda match: "*" if match[0] in words else match[0], occurrence.mistake)
    return re.sub(r"\*([_-]?\*)+", "*", masked)


def _describe_others(others: list[Occurrence]) -> str:
    if not others:
        return ""
    names = abbreviate_names([other.dag_id for other in others], 3)
    return f" The same in {format_count_with_noun(len(others), 'other Dag')}: {names}."
