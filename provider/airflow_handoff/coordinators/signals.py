"""Handle the signals that a worker receives during a task."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Callable, Iterator, Sequence

from airflow_handoff.compat.versions import HAS_WARM_SHUTDOWN


@contextlib.contextmanager
def allow_warm_shutdown() -> Iterator[None]:
    """Keep running after SIGTERM and report the outcome, on Airflow versions where a Python task does."""
    # Unlike SIG_IGN, a handler is not inherited by child processes.
    signals = [signal.SIGTERM] if HAS_WARM_SHUTDOWN else []
    with _handle_signals(signals, lambda number: None):
        yield


def stop_on_worker_signal(request_stop: Callable[[str], None]) -> contextlib.AbstractContextManager[None]:
    """Call ``request_stop`` with a reason on SIGINT, or on SIGTERM without a warm shutdown."""
    signals = [signal.SIGINT]
    if not HAS_WARM_SHUTDOWN:
        signals.append(signal.SIGTERM)
    return _handle_signals(
        signals, lambda number: request_stop(f"The worker received {number.name} while the task was running.")
    )


@contextlib.contextmanager
def _handle_signals(
    signals: Sequence[signal.Signals], handle: Callable[[signal.Signals], None]
) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield  # Python delivers signals to the main thread only
        return

    def call_handler(number: int, _frame: object) -> None:
        handle(signal.Signals(number))

    previous_handlers = {number: signal.signal(number, call_handler) for number in signals}
    try:
        yield
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
