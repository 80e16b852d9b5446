"""Inject faults into a deployment that this process started."""

from __future__ import annotations

import contextlib
import random
import time
from collections import Counter

import psutil
from dev.cluster import Cluster

#: Restarting a component costs far more CPU time than retrying a task, so tasks are killed more often.
WEIGHTS = {
    "task process": 84,
    "api-server": 3,
    "second-api-server": 3,
    "scheduler": 2,
    "second-scheduler": 2,
    "worker": 2,
    "dag-processor": 1,
    "database": 3,
}


class FaultyCluster(Cluster):
    """Two API servers, two schedulers and a Celery worker that are restarted if they die."""

    has_second_scheduler = True

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, database="postgresql", executor="CeleryExecutor", **options)
        self.faults = Counter()

    def restart_dead_components(self):
        """Do what a process supervisor does in production."""
        for name, component in list(self._components.items()):
            if component.returncode() is not None:
                self.stop(name)
                self.start(name)

    def inject(self, choices: random.Random):
        """Inject one random fault. It is counted only if there was a process to kill."""
        [fault] = choices.choices(list(WEIGHTS), list(WEIGHTS.values()))
        pick = choices.random()
        if fault == "database":
            self._postgres.restart()
        elif fault != "task process":
            self._kill_component(fault)
        elif not self._kill_task_process(pick):
            return
        self.faults[fault] += 1

    def _kill_component(self, name):
        # Programs are spared, because Handoff itself must terminate them when their worker dies.
        with contextlib.suppress(psutil.NoSuchProcess):
            main = psutil.Process(self.pids[name])
            for process in (main, *main.children()):
                process.kill()
        self._ended.append(self._components.pop(name))
        self._ended[-1].process.wait()
        self.start(name)

    def _kill_task_process(self, pick):
        for _ in range(300):
            self.restart_dead_components()
            with contextlib.suppress(psutil.NoSuchProcess):
                slots = psutil.Process(self.pids["worker"]).children()
                found = [
                    one for slot in slots for one in slot.children(recursive=True) if one.status() != "zombie"
                ]
                if found:
                    found[int(pick * len(found))].kill()
                    return True
            time.sleep(0.3)
        return False
