"""Send a request while workers run, in a reproducible order."""

from __future__ import annotations

import asyncio
import queue
import sys
import threading
from concurrent.futures import Future
from unittest import mock

#: Seconds after which a request that neither finishes nor waits counts as hanging.
_TIMEOUT = 120
_sleep = asyncio.sleep


class Call:
    """Runs *send* in a thread, and suspends it whenever the plugin delays the request.

    Only one of the two threads makes progress at a time.
    """

    def __init__(self, send):
        self.result, self._events, self._waiting = Future(), queue.Queue(), None
        self._thread = threading.Thread(target=self._run, args=(send,), daemon=True)
        self.delays = 0

    def _run(self, send):
        try:
            self.result.set_result(send())
        except BaseException as error:
            self.result.set_exception(error)
        self._events.put(None)

    def _sleep(self, delay, *arguments):
        if not sys._getframe(1).f_globals["__name__"].startswith("airflow_handoff."):
            return _sleep(delay, *arguments)
        self.delays += 1
        self._events.put(resumed := Future())
        return asyncio.wrap_future(resumed)

    def abort(self):
        """End a request that is still delayed, which would keep the server from stopping."""
        if self._waiting:
            self._waiting.set_exception(RuntimeError("The test has ended."))
            self._waiting = self._events.get(timeout=_TIMEOUT)

    def resume(self):
        """Resume the request until it is delayed again. Return whether it has finished."""
        if not self.result.done():
            with mock.patch("asyncio.sleep", self._sleep):
                self._waiting.set_result(None) if self._waiting else self._thread.start()
                self._waiting = self._events.get(timeout=_TIMEOUT)
        return self.result.done()
