"""Signal handlers that raise, log or send requests in the middle of a frame."""

from __future__ import annotations

import json
import logging
import os
import signal
import socket
import threading
import time
import unittest

from airflow_handoff_sdk.client import Client
from airflow_handoff_sdk.errors import SdkError
from airflow_handoff_sdk.logs import WireHandler
from airflow_handoff_sdk.msgpack import unpackb
from supervisor import read_exactly, write_frame

BIG = "x" * (4 << 20)


class TooLate(BaseException):
    """Raised by the handlers of these tests; logging swallows an ``Exception`` of any handler."""


@unittest.skipUnless(os.name == "posix", "this system has no interval timers")
class Signals(unittest.TestCase):
    """Python's handlers run in the main thread, between any two of its steps."""

    def setUp(self):
        """Connect both ends and remember the handler."""
        self.near, self.far = socket.socketpair()
        self.before = signal.getsignal(signal.SIGALRM)
        self.threads = []

    def tearDown(self):
        """Clean up the timer, threads and sockets."""
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, self.before)
        self.near.close()
        for thread in self.threads:
            thread.join(30)
        self.far.close()

    def start(self, target):
        """Run a function in a thread that ends with the test."""
        thread = threading.Thread(target=target)
        thread.start()
        self.threads.append(thread)

    def ring(self, handler, delay):
        """Call a handler once after a delay."""
        signal.signal(signal.SIGALRM, handler)
        signal.setitimer(signal.ITIMER_REAL, delay)

    def interrupted(self, call, delay):
        """Call a function and return whether a signal handler interrupted it."""
        try:
            self.ring(self.raising, delay)
            call()
            signal.setitimer(signal.ITIMER_REAL, 0)
        except TooLate:
            return True
        return False

    def interrupt_everywhere(self, call, wanted):
        """Interrupt a function repeatedly, at forty evenly spaced points.

        Its duration is measured first, so that this also works on a fast machine.
        """
        began = time.monotonic()
        call()
        whole = time.monotonic() - began
        hits = rounds = 0
        while hits < wanted and rounds < 50:
            rounds += 1
            for number in range(1, 40):
                hits += self.interrupted(call, whole * number / 40)
        return hits

    def raising(self, number, frame):
        """Raise."""
        raise TooLate

    def test_frames_stay_intact(self):
        """Interrupting a large request neither truncates frames nor mixes up replies."""
        frames = []

        def supervise():
            while True:
                head = read_exactly(self.far, 4)
                if len(head) < 4:
                    return
                frame = unpackb(read_exactly(self.far, int.from_bytes(head, "big")))
                frames.append(frame)
                write_frame(self.far, [frame[0], {"said": frame[1]["n"], "pad": BIG[:300000]}, None])

        self.start(supervise)
        client = Client(self.near)
        body = {"type": "SetXCom", "n": 0, "value": BIG}
        hits = self.interrupt_everywhere(lambda: client.request(body), 5)
        client.release_interrupted_request()
        self.assertEqual(client.request({"type": "SucceedTask", "n": -1})["said"], -1)
        self.assertGreaterEqual(hits, 5)
        self.assertEqual(frames[-1][1], {"type": "SucceedTask", "n": -1})
        self.assertTrue(all(len(frame[1]["value"]) == len(BIG) for frame in frames[:-1]))

    def test_interrupted_request_releases_lock(self):
        """The lock is released even if a signal handler raises while it is held."""
        client = Client(self.near)
        self.assertTrue(self.interrupted(lambda: client.request({"type": "GetVariable", "n": 1}), 0.02))
        client._lock.acquire()
        client.release_interrupted_request()
        other = threading.Thread(target=client.request, args=({"type": "GetVariable", "n": 2},), daemon=True)
        other.start()
        for number in (1, 2):
            frame = unpackb(read_exactly(self.far, int.from_bytes(read_exactly(self.far, 4), "big")))
            self.assertEqual(frame[1]["n"], number)
            write_frame(self.far, [frame[0], None, None])
        other.join(20)
        self.assertFalse(other.is_alive())

    def test_request_from_signal_handler_raises(self):
        """A nested request raises an error instead of deadlocking."""
        seen = []

        def supervise():
            frame = unpackb(read_exactly(self.far, int.from_bytes(read_exactly(self.far, 4), "big")))
            while not seen:
                time.sleep(0.005)
            write_frame(self.far, [frame[0], {"said": "first"}, None])

        def ask(number, frame):
            try:
                client.request({"type": "GetVariable", "key": "k"})
            except SdkError as error:
                seen.append(str(error))

        client = Client(self.near)
        self.start(supervise)
        self.ring(ask, 0.05)
        self.assertEqual(client.request({"type": "GetVariable", "key": "j"}), {"said": "first"})
        self.assertIn("signal handler", seen[0])

    def test_a_handler_that_logs(self):
        """The handler's record follows the interrupted one, and no record is truncated or lost."""
        lines = []

        def collect():
            with self.far.makefile("rb") as stream:
                for line in stream:
                    lines.append(json.loads(line)["event"])
                    # Ensure that the next line is still being sent when the signal arrives.
                    time.sleep(0.06)

        self.start(collect)
        handler = WireHandler()
        handler.connect(self.near)
        log = logging.Logger("signals")
        log.addHandler(handler)
        for number in range(1, 21):
            self.ring(lambda number, frame: log.warning("in the handler"), (10 + 2 * number) / 1000)
            log.error(BIG)
        signal.setitimer(signal.ITIMER_REAL, 0)
        log.error("last")
        self.near.shutdown(socket.SHUT_WR)
        self.threads[0].join(30)
        self.assertEqual((lines[-1], lines.count(BIG)), ("last", 20))
        self.assertIn("in the handler", lines)

    def test_raising_handler_does_not_truncate_line(self):
        """The interrupted record is completed before the next one, or on flush."""
        lines = []

        def collect():
            with self.far.makefile("rb") as stream:
                lines.extend(json.loads(line)["event"] for line in stream)

        self.start(collect)
        handler = WireHandler()
        handler.connect(self.near)
        record = logging.LogRecord("signals", logging.ERROR, __file__, 1, BIG, None, None)
        hits = self.interrupt_everywhere(lambda: handler.emit(record), 3)
        handler.flush()
        self.near.shutdown(socket.SHUT_WR)
        self.threads[0].join(30)
        self.assertGreaterEqual(hits, 3)
        self.assertTrue(lines and set(lines) == {BIG})


if __name__ == "__main__":
    unittest.main()
