"""Take the steps of a history, and compare every channel with the facts that follow from them."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from decimal import Decimal

from tests.model.channels import readers
from tests.model.channels.run import ESCALATION, TIMEOUT, PaymentRun
from tests.model.channels.story import DELEGATE, DELEGATOR, Story
from tests.model.run import Forms


class History:
    """Takes each step in the deployment and in the story, and then compares the channels with the story."""

    def __init__(self, airflow, cli, plan):
        self.airflow, self.cli = airflow, cli
        self.disagreements = []
        airflow.delete_requests()  # A delegation is announced only for the most urgent pending request.
        self._email_count = len(airflow.emails)
        self.steps = []
        self._is_worker_doomed = False
        started_at = datetime.now(UTC)
        self.run = PaymentRun(airflow, plan)
        self.story = Story(plan, (started_at, datetime.now(UTC)))
        self._is_slack_current = True
        self.compare("open")

    def take_step(self, action, *arguments):
        """Call one of the methods below."""
        self.steps.append((action, *arguments))
        self.airflow.clock.shift(timedelta(minutes=5))
        getattr(self, action)(*arguments)
        self.compare(" ".join((action, *arguments)))

    def compare(self, step):
        """Collect the disagreements."""
        readings = readers.read_channels(self.run, self.cli, self.story)
        if self._is_slack_current:
            readings["Slack"] = readers.read_slack(self.run)
        is_cancelled = False
        for email in self.airflow.emails[self._email_count :]:
            if "[Cancelled]" in email["Subject"]:
                is_cancelled = True
                continue
            recipient = email["To"].partition("@")[0]
            text = email.get_body(("plain",)).get_content().replace("\r", "")
            readings[f"email to {recipient}"] = readers.read_message(text, recipient)
        problems = list(readers.find_miscounts(self.run, self.story))
        if is_cancelled != self.story.expects_cancellation:
            problems.append(f"a cancellation was {'sent' if is_cancelled else 'not sent'}")
        self.story.expects_cancellation = False
        self.disagreements += [f"after {step}, {problem}" for problem in problems]
        self._email_count = len(self.airflow.emails)
        self._is_slack_current = True
        for channel, reading in readings.items():
            problems = readers.find_disagreements(reading, self.story)
            self.disagreements += [f"after {step}, {channel}: {problem}" for problem in problems]

    def describe_failure(self):
        """Return the plan, the steps and the disagreements."""
        return "\n".join([str(self.story.plan), str(self.steps), *self.disagreements])

    def _answer(self, user, option, **data):
        response = self.run.send(user, option, **data)
        assert response.status_code == 200, response.text
        was_killed = self.airflow.advance(self.run.dag_id, kill_after=1 if self._is_worker_doomed else None)
        assert was_killed == self._is_worker_doomed

    def approve(self, user):
        """Approve the current values."""
        self._answer(user, "Approve")
        self.story.vote(user, approves=True)

    def correct(self, user):
        """Approve with a lower amount."""
        amount = self.story.amounts["A-2"] - Decimal("250.25")
        self._answer(user, "Approve", row_changes={"A-2": {"amount": str(amount)}})
        self.story.vote(user, approves=True, correction={"A-2": amount})

    def reject(self, user):
        """Reject the request."""
        self._answer(user, "Reject")
        self.story.vote(user, approves=False)

    def kill_worker(self, action, user):
        """Lose the worker that resumes the task with an answer."""
        self._is_worker_doomed = True
        getattr(self, action)(user)
        self._is_worker_doomed = False
        self.story.retry()

    def change_question(self, action, user):
        """Lose that worker, and let the retry ask another question."""
        self.run.day += 1
        self.kill_worker(action, user)
        self.story.change_question()

    def clear(self):
        """Clear the request with Downstream."""
        started_at = datetime.now(UTC)
        assert self.run.clear("review", include_downstream=True).is_success
        self.story = self.story.clear((started_at, datetime.now(UTC)))

    def recreate(self):
        """Delete the run, and trigger another with the same ID."""
        started_at = datetime.now(UTC)
        path = self.run.path
        assert self.run.call("admin", "PATCH", path, state="failed").is_success
        assert self.run.call("rita", "DELETE", path).is_success
        assert self.run.call(
            "rita", "POST", path.removesuffix("/R"), dag_run_id="R", logical_date=None
        ).is_success
        self.story = self.story.start_over((started_at, datetime.now(UTC)))

    def pause(self, approver, objector):
        """Turn away a rejection that follows an approval, and check that its user is asked again."""
        dag_path = f"/api/v2/dags/{self.run.dag_id}"
        assert self.run.call("admin", "PATCH", dag_path, is_paused=True).is_success
        self.approve(approver)
        assert self.run.send(objector, "Reject").status_code == 409
        self.story.turned_away.add(objector)
        self._is_slack_current = False  # Only the task updates messages.
        self.compare(f"turning away {objector}")
        assert self.run.call("admin", "PATCH", dag_path, is_paused=False).is_success
        recipients = [email["To"].partition("@")[0] for email in self.airflow.emails[self._email_count :]]
        if objector not in recipients:
            self.disagreements.append(f"{objector} was not asked again")

    def delegate(self):
        """Create a delegation for one assignee."""
        until = (datetime.now(UTC) + 30 * TIMEOUT).isoformat()
        assert self.run.call(
            DELEGATOR, "POST", "/handoff/v1/delegations", to=DELEGATE, until=until
        ).is_success
        self.story.is_delegated = True
        self._is_slack_current = DELEGATOR not in self.story.votes

    def escalate(self):
        """Wait for the escalation."""
        self.airflow.clock.shift(ESCALATION)
        self.airflow.advance(self.run.dag_id)
        self.story.is_escalated = True

    def withdraw(self):
        """Withdraw the request on its page."""
        page = self.airflow.call("rita", "GET", self.run.url).text
        action, values = next(form for form in Forms(page).forms if "withdraw" in form[0])
        assert (
            self.airflow.call("rita", "POST", action, data=values | {"note": "Paid twice"}).status_code == 303
        )
        self.airflow.advance(self.run.dag_id)
        self.story.outcome = "withdrawn"

    def time_out(self):
        """Wait for the deadline."""
        for _ in range(2):  # A task that is woken for an overdue escalation suspends once more.
            self.airflow.clock.shift(TIMEOUT)
            self.airflow.advance(self.run.dag_id)
        self.story.time_out()


def play_history(airflow, cli, plan, random, step_count):
    """Take random steps, and return the history."""
    history = History(airflow, cli, plan)
    for _ in range(step_count):
        history.take_step(*choose_step(history.story, random))
        if history.disagreements:
            break
    return history


def choose_step(story, random):
    """Return an action that is possible now, with its arguments."""
    restart = random.choice([("clear",)] * 3 + [("recreate",)])
    if story.outcome:
        return restart
    users = sorted(set().union(*story.list_awaited().values()))
    user = random.choice(users)
    answers = [("approve", user)] * 4
    if story.plan.has_table:
        answers += [("correct", user)] * 2
    if story.can_lose(user):
        answers.append(("reject", user))
    steps = [*answers, restart, *[("kill_worker", *random.choice(answers))] * 3]
    steps += [("change_question", *random.choice(sorted(set(answers))))] * 2
    if story.plan.shape == "ask":
        return random.choice(steps)
    steps.append(random.choice([("withdraw",), ("time_out",)]))
    if story.earlier_decision and story.plan.on_timeout == "auto_approve":
        steps += [("time_out",)] * 6
    if not story.is_delegated:
        steps += [("delegate",)] * 2
    if story.plan.escalates and not story.is_escalated:
        steps += [("escalate",)] * 2
    objectors = [name for name in users if name != user and {name, user} != {DELEGATOR, DELEGATE}]
    if objectors and not story.is_one_approval_short:
        steps += [("pause", user, random.choice(objectors))] * 2
    return random.choice(steps)
