"""Parse native Dags by running the program that defines them in Airflow's Dag processor."""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from airflow.sdk.coordinators.executable import ExecutableCoordinator as AirflowExecutableCoordinator

from airflow_handoff._airflow.supervisor.config import (
    host_environment,
    logging_environment,
    newest_schema_version,
)
from airflow_handoff._airflow.supervisor.native import queue_of
from airflow_handoff.coordinators import base
from airflow_handoff.exceptions import BundleError
from airflow_handoff.process import allowed_environment

Address = tuple[str, int]
#: The environment variable that gives an SDK the default queue for tasks.
QUEUE = "AIRFLOW_HANDOFF_QUEUE"


class ExecutableCoordinator(base.ExecutableCoordinator, AirflowExecutableCoordinator):
    """
    Run executable bundles and parse their native Dags.

    This is ``airflow_handoff.coordinators.ExecutableCoordinator`` on Airflow 3.4 and later, whose Dag
    processor only accepts subclasses of Airflow's coordinator. That class is slow to import, so the other
    coordinators do not import this module.
    """

    # Airflow's attrs class compares and prints fields that Handoff does not set.
    __eq__, __hash__, __repr__ = object.__eq__, object.__hash__, object.__repr__  # type: ignore[assignment]

    def parse_dag(
        self,
        *,
        path: Path,
        bundle_path: Path,
        comm_address: Address,
        logs_address: Address,
        report_schema_version: Callable[[str | None], None],
    ) -> NoReturn:
        """
        Replace the current process with the program, which reports the Dags that it defines.

        Airflow calls this in a separate process and reads its standard streams. Exceptions become
        import errors for the file.
        """
        bundle = self.read_bundle(path)
        if bundle is None:
            raise BundleError(str(path), f"not a valid bundle for {type(self).__name__}")
        if not bundle.metadata.defines_dags:
            # The program only implements stub tasks, and its SDK may not support parse requests.
            report_schema_version(None)
            _answer_with_none(path, comm_address, logs_address)
        launch = self.launch_of(bundle)
        environment = allowed_environment(
            host_environment(),
            pass_env=self.pass_env,
            env={
                **logging_environment(self.logging_settings),
                **({QUEUE: queue} if (queue := queue_of(self)) else {}),
                **launch.environment,
                **self.env,
            },
        )
        report_schema_version(launch.spoken(newest_schema_version()))
        command = [*launch.command, f"--comm={_text(comm_address)}", f"--logs={_text(logs_address)}"]
        for number in map(int, os.listdir("/dev/fd")):
            if number > 2:  # the program gets the standard streams and nothing else
                with contextlib.suppress(OSError):
                    os.set_inheritable(number, False)
        os.execvpe(command[0], command, environment.values)  # noqa: S606


def _text(address: Address) -> str:
    return f"{address[0]}:{address[1]}"


def _answer_with_none(path: Path, comm_address: Address, logs_address: Address) -> NoReturn:
    from airflow_handoff.wire.frames import encode_frame

    result = {"type": "DagFileParsingResult", "fileloc": str(path), "serialized_dags": []}
    with socket.create_connection(comm_address) as comm, socket.create_connection(logs_address):
        comm.sendall(encode_frame([1, result]))
        comm.shutdown(socket.SHUT_WR)
        while comm.recv(65536):  # Wait for Airflow to close the connection.
            pass
    os._exit(0)
