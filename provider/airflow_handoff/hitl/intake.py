"""Whether an answer is saved, delayed or refused in each phase of its task.

``scripts/generate.py`` renders :func:`decide_intake` as a table in the manual.
"""

from __future__ import annotations

from enum import Enum


class TaskPhase(Enum):
    """What a request's task is doing."""

    NOT_ASKED = "The task has not opened its request, or was cleared."
    WAITING = "The task is `awaiting_input` or `deferred`."
    WOKEN_BY_TIMER = "A timer has woken the task, which is `scheduled` or `queued`."
    WOKEN_TO_NOTIFY = "A reassignment or delegation has woken the task, which is `scheduled` or `queued`."
    WORKING = "The task is `running`, or has been woken for another reason, such as a withdrawal."
    COUNTING = "A vote is saved, after which the request will open again."
    TIMING_OUT = "The task is applying its timeout, or Airflow has answered with the defaults."
    CLOSED = "A deciding answer is saved, or the task has finished."


class Intake(Enum):
    """What happens to an authorized and valid answer. The values are the codes of metrics and errors."""

    SAVE = "saved"
    DELAY_WHILE_RUNNING = "running"
    DELAY_WHILE_COUNTING = "counting"
    REFUSE_CLOSED = "closed"
    REFUSE_LATE = "late"
    REFUSE_PAUSED = "paused"

    @property
    def needs_task(self) -> bool:
        """Whether the task must run before the answer can be judged."""
        return self in (Intake.DELAY_WHILE_RUNNING, Intake.DELAY_WHILE_COUNTING, Intake.REFUSE_PAUSED)


#: No worker has read the resume event yet, so an answer can replace it.
WOKEN_PHASES = frozenset({TaskPhase.WOKEN_BY_TIMER, TaskPhase.WOKEN_TO_NOTIFY})
#: An answer can be saved without waiting for the task.
ACCEPTING_PHASES = WOKEN_PHASES | {TaskPhase.WAITING}


def decide_intake(
    phase: TaskPhase, *, is_late: bool = False, is_paused: bool = False, is_partial_vote: bool = False
) -> Intake:
    """Decide what happens to an answer.

    :param is_late: Whether it arrived after the deadline. A running task can still move the deadline.
    :param is_paused: Whether the task cannot start, because its Dag is paused.
    :param is_partial_vote: Whether it leaves the question open and unchanged. The task notifies nobody after
        such a vote, so the vote must not replace the event that notifies a new assignee.
    """
    if phase in (TaskPhase.NOT_ASKED, TaskPhase.CLOSED):
        return Intake.REFUSE_CLOSED
    if is_late and (phase in ACCEPTING_PHASES or phase is TaskPhase.TIMING_OUT):
        return Intake.REFUSE_LATE
    would_hide_request = phase is TaskPhase.WOKEN_TO_NOTIFY and is_partial_vote
    if phase in ACCEPTING_PHASES and not would_hide_request:
        return Intake.SAVE
    if is_paused:
        return Intake.REFUSE_PAUSED
    if phase is TaskPhase.COUNTING:
        return Intake.DELAY_WHILE_COUNTING
    return Intake.DELAY_WHILE_RUNNING
