"""Output and error handling shared by all commands."""

from __future__ import annotations

import contextlib
import errno
import io
import json
import os
import sys
import warnings
from collections.abc import Iterator
from typing import Any, TextIO

import click

from airflow_handoff.exceptions import HandoffError

#: Exit codes for a write error (EX_IOERR), Ctrl-C and a closed pipe.
EXIT_WRITE_FAILED = 74
EXIT_INTERRUPTED = 130
EXIT_BROKEN_PIPE = 141
_WRITE_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.EFBIG})


def _remember_json_flag(context: click.Context, _: click.Parameter, as_json: bool) -> bool:
    context.meta[__name__] = as_json  # Parent groups share ``meta``.
    return as_json


#: A ``--json`` option that also applies to errors.
json_option = click.option(
    "--json", "as_json", is_flag=True, callback=_remember_json_flag, help="Print JSON instead of text."
)


class ErrorHandlingGroup(click.Group):
    """A group that prints expected errors on one line and exits with their ``exit_code``, by default 2."""

    def invoke(self, ctx: click.Context) -> Any:
        """Run a command."""
        try:
            return super().invoke(ctx)
        except (KeyboardInterrupt, click.Abort) as interrupt:
            if isinstance(interrupt.__context__, EOFError):
                click.echo("\nError: Cannot prompt because standard input is closed.", err=True)
                ctx.exit(2)
            click.echo("\nAborted!", err=True)
            ctx.exit(EXIT_INTERRUPTED)
        except BrokenPipeError:
            _discard_output()
            ctx.exit(EXIT_BROKEN_PIPE)
        except Exception as error:
            message = _describe_expected_error(error)
            if not message:
                raise
            if ctx.meta.get(__name__):
                click.echo(json.dumps({"error": message}))
            click.echo(f"Error: {message}", err=True)
            ctx.exit(getattr(error, "exit_code", 2))

    def main(self, *args: Any, **kwargs: Any) -> Any:
        """Run the command line."""
        if isinstance(sys.stdout, io.TextIOWrapper):  # Windows code pages cannot encode every character.
            sys.stdout.reconfigure(errors="backslashreplace")
        try:
            return super().main(*args, **kwargs)
        except OSError as error:
            if error.errno not in _WRITE_ERRNOS:
                raise
            _discard_output()
            click.echo(f"Error: The output could not be written: {error.strerror}.", err=True)
            sys.exit(EXIT_WRITE_FAILED)


def _describe_expected_error(error: Exception) -> str:
    """Return the message for an expected error, or an empty string if the error must propagate."""
    if isinstance(error, OSError) and error.strerror:
        if error.errno in _WRITE_ERRNOS:
            return ""
        if error.filename:
            return f"{error.filename}: {error.strerror}"
        return error.strerror
    if type(error).__module__ == "sqlalchemy.exc":
        cause = getattr(error, "orig", None) or error
        return f"Cannot read Airflow's database ({cause}). Run this command in the API server's environment."
    if isinstance(error, (HandoffError, OSError)):
        return str(error)
    return ""


def _discard_output() -> None:
    # Otherwise, flushing the buffer at exit would fail again.
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)


@contextlib.contextmanager
def reserve_stdout(quiet: bool = False) -> Iterator[TextIO]:
    """Yield the real stdout, and redirect Airflow's logging to stderr or, if *quiet*, discard it."""
    import logging  # Imported late to keep --help fast.

    if quiet:
        logging.disable(logging.CRITICAL)
        warnings.simplefilter("ignore")
    sys.stdout.flush()
    stdout_fd = os.dup(1)
    redirect_fd = os.open(os.devnull, os.O_WRONLY) if quiet else os.dup(2)
    os.dup2(redirect_fd, 1)
    os.close(redirect_fd)
    previous_stdout = sys.stdout
    sys.stdout = sys.stderr if not quiet else open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115
    try:
        with os.fdopen(stdout_fd, "w", encoding="utf-8", closefd=False) as real_stdout:
            yield real_stdout
    finally:
        os.dup2(stdout_fd, 1)
        os.close(stdout_fd)
        sys.stdout = previous_stdout
        logging.disable(logging.NOTSET)
