"""Write a program's log records to the task log."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import structlog
from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.log import mask_logs

from airflow_handoff._supervisor.replies import LogWriter


def build_log_writer(targets: Iterable[Any]) -> LogWriter:
    """Return a function that writes to Airflow's loggers at any level. The program filters its records."""
    loggers = tuple(map(_copy_logger, targets))

    def log_message(level: int, event: str, fields: Mapping[str, Any]) -> None:
        for logger in loggers:
            try:
                logger.log(level, event, **fields)
            except Exception:
                # Invalid fields, a full disk or a closed file must not fail the task.
                with contextlib.suppress(Exception):
                    logger.log(level, "%s", f"{event} {dict(fields)!r}")

    return log_message


def _copy_logger(target: Any) -> Any:
    """Copy a logger for one task, without call site information and with faster masking."""
    logger = target.bind()
    processors = [
        _build_masker() if step is mask_logs else step
        for step in logger._processors
        if not isinstance(step, structlog.processors.CallsiteParameterAdder)
    ]
    unfiltered_class: Any = structlog.make_filtering_bound_logger(0)
    return unfiltered_class(logger._logger, processors, structlog.get_context(logger))


def _build_masker() -> Callable[..., dict[str, Any]]:
    """Return an equivalent of ``mask_logs`` that checks each field name once instead of on every line."""

    @functools.lru_cache(1000)
    def get_name_if_sensitive(name: str) -> str | None:
        is_sensitive = bool(redact("", name))  # Even an empty value is masked under a sensitive name.
        return name if is_sensitive else None

    def mask_record(logger: object, method: str, record: Mapping[str, Any]) -> dict[str, Any]:
        return {name: redact(value, get_name_if_sensitive(name)) for name, value in record.items()}

    return mask_record
