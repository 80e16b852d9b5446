"""Print requests and prompt for answers in a terminal."""

from __future__ import annotations

from typing import Any

import click

from airflow_handoff._airflow import dagtest
from airflow_handoff.hitl.fields import command_line
from airflow_handoff.testing.human import Responder, response_of
from airflow_handoff.testing.script import AskedRequest, ScriptedAnswer, UnansweredRequest


class PrintingResponder(Responder):
    """Also prints each answer."""

    def decide(
        self, waiting: list[dagtest.WaitingTask]
    ) -> tuple[dagtest.WaitingTask, dagtest.Response] | None:
        """Print and return the next response."""
        decision = super().decide(waiting)
        if decision is not None:
            task, response = decision
            if response.chosen_options is None:
                self.report(f"{task.task_id}: timed out")
            else:
                name = (response.respondent or {}).get("name")
                self.report(f"{task.task_id}: {name} answered {' | '.join(response.chosen_options)}")
        return decision


class PromptingResponder(PrintingResponder):
    """Prompts for answers that are not in the script."""

    def decide(
        self, waiting: list[dagtest.WaitingTask]
    ) -> tuple[dagtest.WaitingTask, dagtest.Response] | None:
        """Use a scripted answer if there is one. Otherwise, prompt for it."""
        try:
            return super().decide(waiting)
        except UnansweredRequest:
            task = waiting[0]
        request = self.request(task)
        while True:
            answer = ScriptedAnswer(
                request.task_id, (_prompt_for_option(request),), form=_prompt_for_form(request)
            )
            response, reasons = response_of(task, request, answer)
            if not reasons:
                return task, response
            click.echo(" ".join(reasons), err=True)


def _prompt_for_option(request: AskedRequest) -> str:
    menu = "\n".join(f"  {number}  {option}" for number, option in enumerate(request.options, 1))
    while True:
        text = click.prompt(f"{menu}\n{request.task_id}", err=True).strip()
        if text in request.options:
            return str(text)
        if text.isdecimal() and 0 < int(text) <= len(request.options):
            return request.options[int(text) - 1]
        click.echo(f"Invalid choice {text!r}: type an option or its number.", err=True)


def _prompt_for_form(request: AskedRequest) -> dict[str, Any]:
    values = {}
    for name, field in request.form.items():
        default_text = command_line.format_value(field["default"]) if "default" in field else None
        text = click.prompt(name, default=default_text, err=True)
        default = field.get("default")
        if text == default_text:
            values[name] = default
        else:
            values[name] = command_line.parse_value(text, field.get("schema"), default)
    return values
