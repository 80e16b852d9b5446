"""The ``handoff`` command.

Subcommands are imported on use, so that ``handoff --help`` is fast and a missing extra affects only the
commands that need it.
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping
from typing import Any

import click

from airflow_handoff._utils.output import ErrorHandlingGroup
from airflow_handoff.exceptions import EnvironmentUnfit

#: The module, attribute and summary of each command.
COMMANDS: Mapping[str, tuple[str, str, str]] = {
    "login": ("airflow_handoff.client.login", "login", "Log in and save the token."),
    "pending": ("airflow_handoff.client.cli", "pending", "List pending requests."),
    "show": ("airflow_handoff.client.cli", "show", "Show a request."),
    "backup": ("airflow_handoff.client.backup", "backup", "Save the audit record, with its rows and files."),
    "download": ("airflow_handoff.client.download", "download", "Download the files of a request."),
    "answer": ("airflow_handoff.client.cli", "answer", "Answer a request."),
    "approve": ("airflow_handoff.client.cli", "approve", "Approve a request."),
    "reject": ("airflow_handoff.client.cli", "reject", "Reject a request."),
    "ask-again": (
        "airflow_handoff.client.ask_again",
        "ask_again",
        "Reopen an approval that was not approved.",
    ),
    "callback": ("airflow_handoff.client.callback", "callback", "Send a callback to a waiting task."),
    "reassign": ("airflow_handoff.client.delegate", "reassign", "Reassign a request to another user."),
    "delegate": ("airflow_handoff.client.delegate", "delegate", "Manage out-of-office delegations."),
    "links": ("airflow_handoff.client.links", "links", "Revoke signed links."),
    "audit": ("airflow_handoff.client.cli", "audit", "List decisions from the audit log."),
    "mcp": ("airflow_handoff.client.mcp", "mcp", "Run an MCP server for AI agents."),
    "slack-relay": (
        "airflow_handoff.client.slack_relay",
        "slack_relay",
        "Forward Slack approvals over Socket Mode.",
    ),
    "check": ("airflow_handoff.testing.check", "check", "Explain a Dag's approvals, and find mistakes."),
    "test": ("airflow_handoff.testing.cli", "test", "Run a Dag locally and answer its requests."),
    "to-standard": (
        "airflow_handoff.server.services.removal",
        "to_standard",
        "Migrate pending requests to the standard provider.",
    ),
    "doctor": ("airflow_handoff.doctor.cli", "doctor", "Check the deployment for problems."),
    "bundle": ("airflow_handoff.bundles.cli", "bundle", "Package and inspect bundles."),
    "capabilities": (
        "airflow_handoff.capabilities.cli",
        "capabilities",
        "Validate capability manifests and generate tables.",
    ),
    "new-language": ("airflow_handoff._scaffold.cli", "new_language", "Scaffold a language SDK."),
    "init": ("airflow_handoff._scaffold.cli", "init", "Create a Go, Rust or Python project."),
    "run": ("airflow_handoff.conformance.run_cli", "run", "Run one task of a program without Airflow."),
    "wire": ("airflow_handoff.wire.cli", "wire", "Print the wire protocol schema or decode frames."),
    "conformance": ("airflow_handoff.conformance.cli", "conformance", "Run the SDK conformance tests."),
}
#: Help sections, keyed by their first command.
HEADINGS: Mapping[str, str] = {
    "login": "Human-in-the-loop requests",
    "check": "Dags and deployments",
    "bundle": "Non-Python tasks",
}


class LazyGroup(ErrorHandlingGroup):
    """A group that imports each subcommand only when it is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all subcommands."""
        return [*COMMANDS, *super().list_commands(ctx)]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a subcommand.

        :raises EnvironmentUnfit: If a required package is missing.
        """
        if cmd_name not in COMMANDS:
            return super().get_command(ctx, cmd_name)
        module, attribute, _ = COMMANDS[cmd_name]
        try:
            command: click.Command = getattr(importlib.import_module(module), attribute)
        except ImportError as error:
            raise _build_missing_package_error(cmd_name, error) from error
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the subcommands without importing them."""
        sections: list[tuple[str, list[tuple[str, str]]]] = []
        width = max(map(len, COMMANDS))
        for name, (_, _, help_line) in COMMANDS.items():
            if name in HEADINGS:
                sections.append((HEADINGS[name], []))
            _heading, rows = sections[-1]
            rows.append((name.ljust(width), help_line))  # Align all sections.
        for heading, rows in sections:
            with formatter.section(heading):
                formatter.write_dl(rows)


def _build_missing_package_error(command: str, error: ImportError) -> EnvironmentUnfit:
    package = (error.name or "").split(".")[0]
    advice = str(error)
    if package in ("httpx", "rich"):
        # List the dependencies instead of an extra, because Handoff's name is not registered on an index.
        extra_requirement = "'mcp>=2.0' " if command == "mcp" else ""
        advice = f"{package} is not installed. Run `pip install {extra_requirement}httpx rich`."
    return EnvironmentUnfit(f"Cannot run `handoff {command}`: {advice}")


@click.group(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="""\b
Examples:
  handoff login --url http://localhost:8080 --username ada
  handoff pending
  handoff COMMAND --help""",
)
@click.version_option(package_name="airflow-provider-handoff", prog_name="handoff")
def handoff() -> None:
    """Human-in-the-loop approvals and non-Python tasks for Apache Airflow."""


def main(arguments: list[str] | None = None) -> Any:
    """Run the command line.

    :param arguments: The command-line arguments. Defaults to ``sys.argv``.
    """
    return handoff.main(args=arguments, prog_name="handoff")


def run_in_airflow(arguments: Any) -> None:
    """Run ``airflow handoff ...``.

    :param arguments: Airflow's parsed arguments. The ``arguments`` attribute holds the rest of the line.
    """
    command_line: list[str] = arguments.arguments
    if command_line in ([], ["help"]):
        command_line = ["--help"]
    main(command_line)


if __name__ == "__main__":
    main()
