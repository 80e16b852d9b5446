"""The entry point of a task process.

``python -m airflow_handoff_sdk.run TASKS --comm=HOST:PORT --logs=HOST:PORT`` runs one task. ``TASKS`` is a
Python file, a module name, or a bundle from ``airflow_handoff_sdk.pack``. With ``--airflow-metadata`` the
program prints the bundle manifest instead, and with ``--airflow-dags`` the serialized Dags.
"""

from __future__ import annotations

import logging
import os
import signal
import socket
import sys
import threading

from airflow_handoff_sdk import logs
from airflow_handoff_sdk.errors import SdkError, Terminated, WireError
from airflow_handoff_sdk.loading import load

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import FrameType
    from typing import Any

_USAGE = "usage: python -m airflow_handoff_sdk.run FILE_OR_MODULE --comm=HOST:PORT --logs=HOST:PORT"
_SUSPENDING = ("DeferTask", "AwaitInputTask", "RescheduleTask")


def main(argv: list[str] | None = None) -> int:
    """Run one task and return the exit code of the process."""
    target, options = _parse_arguments(sys.argv[1:] if argv is None else argv)
    print_options = {"airflow-metadata", "airflow-dags"} & set(options)
    if target is None or not (print_options or {"comm", "logs"} <= set(options)):
        sys.stderr.write(_USAGE + "\n")
        return 2
    if "airflow-metadata" in options:
        from airflow_handoff_sdk.pack import render_manifest

        load(target)
        sys.stdout.write(render_manifest(os.path.basename(target)))
        return 0
    if "airflow-dags" in options:
        import json

        from airflow_handoff_sdk.dags import answer_parse_request

        result = answer_parse_request(
            {"file": target, "bundle_path": os.path.dirname(target)}, _try_load(target)
        )
        sys.stdout.write(json.dumps(result) + "\n")
        return int("import_errors" in result)
    return _serve(target, options)


def _parse_arguments(argv: list[str]) -> tuple[str | None, dict[str, str]]:
    target = None
    options = {}
    for argument in argv:
        if argument.startswith("--"):
            name, _, value = argument[2:].partition("=")
            options[name] = value
        elif target is None:
            target = argument
    return target, options


def _connect(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    # Passing bytes avoids importing the IDNA codec.
    numeric: Any = host.strip("[]").encode()
    sock = socket.create_connection((numeric, int(port)))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def _serve(target: str, options: dict[str, str]) -> int:
    handler = logs.install()
    # Line buffering keeps printed output in order with log records.
    for stream in (sys.stdout, sys.stderr):
        if hasattr(stream, "reconfigure"):
            stream.reconfigure(line_buffering=True)
    try:
        comm = _connect(options["comm"])
        handler.connect(_connect(options["logs"]))
    except (OSError, ValueError) as error:
        handler.fall_back_to_stderr()
        sys.stderr.write(
            f"cannot connect to the supervisor at {options['comm']}, {options['logs']}: {error}\n"
        )
        return 1
    # Load the program while the supervisor prepares the first frame.
    return _handle_startup(comm, _try_load(target))


def _try_load(target: str) -> BaseException | None:
    """Load a program and return the error, if any. An invalid Dag does not affect the others."""
    from airflow_handoff_sdk.tasks import ERROR_COLLECTORS

    ERROR_COLLECTORS.append({})
    try:
        load(target)
    except BaseException as error:
        return error
    return None


class _CleanupOnSigterm:
    """Unwinds the task function before SIGTERM terminates the process, unless the program handles it."""

    received = False

    def __enter__(self) -> None:
        if (
            signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
            and threading.current_thread() is threading.main_thread()
        ):
            self._pid = os.getpid()
            signal.signal(signal.SIGTERM, self._interrupt)

    def _interrupt(self, _signal: int, frame: FrameType | None) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if os.getpid() != self._pid:  # A forked child, such as a pool worker, inherits the handler.
            os.kill(os.getpid(), signal.SIGTERM)
        self.received = True
        # Log now, because the function may catch the exception or be killed while it cleans up.
        logging.getLogger("airflow_handoff_sdk").error(
            "The task was cancelled by SIGTERM.\n%s", logs.format_thread_stacks(frame)
        )
        raise Terminated

    def __exit__(self, *_: object) -> None:
        if signal.getsignal(signal.SIGTERM) == self._interrupt:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if self.received:  # The supervisor decides the state, even if the function caught the exception.
            logs.flush_wire_handlers()
            os.kill(os.getpid(), signal.SIGTERM)


def _handle_startup(comm: socket.socket, load_error: BaseException | None) -> int:
    from airflow_handoff_sdk.client import Client
    from airflow_handoff_sdk.context import Context
    from airflow_handoff_sdk.execution import build_fallback_message, log, run_task
    from airflow_handoff_sdk.tasks import DAGS, ERROR_COLLECTORS, REGISTRY

    client = Client(comm)
    try:
        startup: Any = client.read_startup()
        if startup["type"] == "DagFileParseRequest":
            from airflow_handoff_sdk.dags import answer_parse_request

            client.request(answer_parse_request(startup, load_error))
            return 0
        try:
            client.carrier = startup["ti"].get("context_carrier")
            context = Context(client, startup)
            context.dag = DAGS.get(context.dag_id)
        except (KeyError, TypeError, AttributeError) as error:
            raise WireError(f"invalid StartupDetails: {type(error).__name__} {error}") from error
        with _CleanupOnSigterm():
            message = run_task(context, REGISTRY, load_error or ERROR_COLLECTORS[-1].get(context.dag_id))
        client.release_interrupted_request()
        try:
            client.request(message)
        except (TypeError, OverflowError) as error:  # it cannot be encoded: nothing was sent yet
            message = build_fallback_message(error, context)
            client.request(message)
    except SdkError:
        log.exception("Cannot report the task's state.")
        return 1
    if message["type"] in _SUSPENDING:
        # Exit now, so that the user's threads cannot overlap with the process that resumes.
        try:
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(0)
    return 0


if __name__ == "__main__":
    sys.exit(main())
elif __name__ == "__mp_main__":  # A child that multiprocessing has started with spawn or forkserver.
    from airflow_handoff_sdk.children import install_program_importer

    install_program_importer()
