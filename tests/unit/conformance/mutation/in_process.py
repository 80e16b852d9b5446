"""Run the reference target in the test process, because thousands of process starts would take too long."""

from __future__ import annotations

import builtins
import time
from functools import partial
from types import SimpleNamespace

import msgpack
from tests.unit.conformance.miniatures import REFERENCE

from airflow_handoff._process import Phase

PROGRAM = compile(REFERENCE.read_text(encoding="utf-8"), str(REFERENCE), "exec")


class WatchedMap(dict):
    """A decoded map that records which keys the program reads. Its set of keys identifies its model."""

    def __init__(self, keys_read, items):
        super().__init__(items)
        self._keys_read = keys_read

    def __getitem__(self, key):
        self._keys_read.add((frozenset(self), key))
        return super().__getitem__(key)

    def get(self, key, default=None):
        """Record the key, even if it is absent."""
        self._keys_read.add((frozenset(self), key))
        return super().get(key, default)


class InProcessHost:
    """Replaces :class:`airflow_handoff._process.Host`. It supports no delays or signals."""

    def __init__(self, keys_read, run):
        self._keys_read = keys_read
        self._run = run
        self._suite_errors = []
        self._unread = bytearray()
        self.phase = Phase.PREPARED
        self.exit_code = self.exited_at = self.failure = None
        self.is_output_cut = False

    def launch(self, command, environment, directory, **options):
        """Prepare the modules through which the program reaches its surroundings."""
        self.phase = Phase.RUNNING
        sockets = {
            1: SimpleNamespace(sendall=partial(self._deliver, self._run.receive_comm), recv=self._receive),
            2: SimpleNamespace(sendall=partial(self._deliver, self._run.receive_logs)),
        }
        unpack = partial(msgpack.unpackb, object_hook=partial(WatchedMap, self._keys_read))
        self._modules = {
            "os": SimpleNamespace(environ=environment),
            "sys": SimpleNamespace(argv=["--comm=memory:1", "--logs=memory:2"]),
            "socket": SimpleNamespace(create_connection=lambda address: sockets[address[1]]),
            "msgpack": SimpleNamespace(packb=msgpack.packb, unpackb=unpack),
        }

    def handle_events(self, timeout):
        """Run the whole program."""
        self._run.handle_connect()
        try:
            exec(PROGRAM, {"__builtins__": {**vars(builtins), "__import__": self._import_module}})
            self.exit_code = 0
        except Exception:
            self.exit_code = 1
        if self._suite_errors:  # They must not pass for a failure of the program.
            raise self._suite_errors[0]
        self.exited_at = time.monotonic()
        self.phase = Phase.ENDED

    def send(self, data):
        """Queue bytes for the program."""
        self._unread += data

    def stop(self, grace):
        """End the run."""
        self.phase = Phase.ENDED

    def close(self):
        """Do nothing, because there is no process."""

    def _import_module(self, name, *arguments):
        return self._modules.get(name) or __import__(name, *arguments)

    def _deliver(self, receiver, data):
        try:
            if data:
                receiver(data)
        except Exception as error:
            self._suite_errors.append(error)

    def _receive(self, size):
        data = bytes(self._unread[:size])
        del self._unread[:size]
        return data
