"""Provider metadata. This module must not import Airflow, because discovery runs during its startup."""

from __future__ import annotations

from typing import Any


def get_provider_info() -> dict[str, Any]:
    """Return the provider metadata as one literal.

    The API server plugin is not listed: Airflow loads plugins through the ``airflow.plugins`` entry point.
    """
    return {
        "package-name": "airflow-provider-handoff",
        "name": "Handoff",
        "description": "Human-in-the-loop approvals and non-Python tasks for Apache Airflow.",
        "integrations": [
            {
                "integration-name": "Human-in-the-loop",
                "external-doc-url": "https://airflow.apache.org/docs/apache-airflow/stable/tutorial/hitl.html",
                "tags": ["software"],
            },
            {
                "integration-name": "Non-Python tasks",
                "external-doc-url": "https://airflow.apache.org/docs/task-sdk/stable/index.html",
                "tags": ["software"],
            },
        ],
        "operators": [
            {
                "integration-name": "Human-in-the-loop",
                "python-modules": ["airflow_handoff.operators.hitl", "airflow_handoff.operators.callback"],
            },
            {
                "integration-name": "Non-Python tasks",
                "python-modules": ["airflow_handoff.operators.runtime"],
            },
        ],
        "triggers": [
            {
                "integration-name": "Human-in-the-loop",
                "python-modules": ["airflow_handoff.triggers.hitl"],
            },
        ],
        "task-decorators": [
            {"name": "approval", "class-name": "airflow_handoff.decorators.human.approval"},
            {"name": "asking", "class-name": "airflow_handoff.decorators.human.asking"},
            {"name": "hitl", "class-name": "airflow_handoff.decorators.human.hitl"},
            {"name": "hitl_branch", "class-name": "airflow_handoff.decorators.human.hitl_branch"},
            {"name": "hitl_entry", "class-name": "airflow_handoff.decorators.human.hitl_entry"},
            {"name": "runtime", "class-name": "airflow_handoff.decorators.runtime.runtime"},
        ],
        "notifications": [
            "airflow_handoff.notifications.smtp.RequestMail",
            "airflow_handoff.notifications.slack.RequestSlackMessage",
            "airflow_handoff.notifications.teams.RequestTeamsMessage",
            "airflow_handoff.notifications.apprise.RequestAppriseMessage",
            "airflow_handoff.notifications.webhook.RequestWebhook",
        ],
        "extra-links": ["airflow_handoff.operators.pagelink.AnswerPageLink"],
        "cli": ["airflow_handoff.compat.command.airflow_commands"],
        "config": {
            "handoff": {
                "description": "Options for human-in-the-loop requests and non-Python tasks.",
                "options": {
                    "poke_interval": {
                        "description": (
                            "How often, in seconds, the triggerer polls for the answer to a new request. "
                            "Applies only to Airflow 3.1 and 3.2."
                        ),
                        "version_added": "0.1.0",
                        "type": "float",
                        "example": "1.5",
                        "default": "3.0",
                    },
                    "poke_interval_max": {
                        "description": (
                            "The maximum polling interval, in seconds. The interval grows to one fifteenth "
                            "of the request's age, up to this value."
                        ),
                        "version_added": "0.1.0",
                        "type": "float",
                        "example": "60.0",
                        "default": "30.0",
                    },
                    "poke_rate": {
                        "description": (
                            "The maximum number of polls per second for one triggerer, across all requests. "
                            "With more than 100 pending requests, slow polls can reduce the rate to 2, so "
                            "that polling uses about one twelfth of the triggerer's time."
                        ),
                        "version_added": "0.1.0",
                        "type": "float",
                        "example": "10.0",
                        "default": "6.0",
                    },
                    "settle_seconds": {
                        "description": (
                            "The minimum time, in seconds, between suspending a task and accepting an "
                            "answer. On Airflow 3.3 and earlier, the scheduler can fail a task that resumes "
                            "sooner. On 3.4 and later, the default value causes no delay."
                        ),
                        "version_added": "0.1.0",
                        "type": "float",
                        "example": "10",
                        "default": "8",
                    },
                    "max_answer_wait": {
                        "description": (
                            "How long, in seconds, an HTTP request waits until its answer can be saved, "
                            "before it gets status 425. Raise it for users of the Airflow UI, which does "
                            "not retry, if tasks start slowly. Proxy timeouts must be 15 seconds longer. "
                            "If empty, it is 30, or ``settle_seconds`` plus 15 if that is longer."
                        ),
                        "version_added": "0.3.0",
                        "type": "float",
                        "example": "120",
                        "default": "",
                    },
                    "notifier_timeout": {
                        "description": (
                            "The timeout for each notifier, in seconds. If it is exceeded, the task logs an "
                            "error and the request still opens."
                        ),
                        "version_added": "0.1.0",
                        "type": "float",
                        "example": "20",
                        "default": "60",
                    },
                    "metrics_interval": {
                        "description": (
                            "How often, in seconds, each API server reports the number and age of pending "
                            "requests. Set it to 0 to disable these metrics."
                        ),
                        "version_added": "0.1.0",
                        "type": "float",
                        "example": "60",
                        "default": "30",
                    },
                    "runtimes": {
                        "description": (
                            "Named runtimes for @task.runtime, as a JSON object that maps each name to the "
                            "classpath and kwargs of a coordinator. Entries in [sdk] coordinators have the "
                            "same format and can also be used as runtimes."
                        ),
                        "version_added": "0.2.0",
                        "type": "string",
                        "example": (
                            '{"pricing": {"classpath": "airflow_handoff.coordinators.NodeCoordinator", '
                            '"kwargs": {"bundles_root": "/opt/bundles"}}}'
                        ),
                        "default": "",
                    },
                    "secret_key": {
                        "description": (
                            "Comma-separated keys for signed links and callbacks, each at least 16 "
                            "characters long. The first key signs, and all keys verify. Set it on workers "
                            "and API servers. Anyone with a key can answer as any user, so do not reuse "
                            "Airflow's other keys."
                        ),
                        "version_added": "0.2.0",
                        "type": "string",
                        "sensitive": True,
                        "example": "${AIRFLOW__HANDOFF__SECRET_KEY}",
                        "default": "",
                    },
                    "slack_signing_secret": {
                        "description": (
                            "The signing secret of your Slack app. Setting it on the API servers enables "
                            "answering in Slack. Anyone with it can answer as any mapped Slack member."
                        ),
                        "version_added": "0.2.0",
                        "type": "string",
                        "sensitive": True,
                        "example": "${AIRFLOW__HANDOFF__SLACK_SIGNING_SECRET}",
                        "default": "",
                    },
                    "slack_conn_id": {
                        "description": (
                            "The Slack connection with which API servers open modals and reply to users. "
                            "Only its workspace can answer requests."
                        ),
                        "version_added": "0.2.0",
                        "type": "string",
                        "example": "slack_approvals",
                        "default": "slack_api_default",
                    },
                    "link_lifetime": {
                        "description": ("The maximum time, in seconds, for which a signed link is valid."),
                        "version_added": "0.2.0",
                        "type": "float",
                        "example": "86400",
                        "default": "604800",
                    },
                    "first_login_creates_account": {
                        "description": (
                            "Set this to True if your FAB security manager creates an account at a user's "
                            "first login, so that users without one are notified and can be delegates. It "
                            "is implied by ``AUTH_USER_REGISTRATION``, and by ``AUTH_REMOTE_USER`` with a "
                            "custom ``SECURITY_MANAGER_CLASS``."
                        ),
                        "version_added": "0.4.0",
                        "type": "boolean",
                        "example": "True",
                        "default": "False",
                    },
                    "untested_airflow": {
                        "description": (
                            "Non-Python tasks do not start on a minor version of Airflow that is newer than "
                            "those that Handoff was tested with, unless this names that version."
                        ),
                        "version_added": "0.14.0",
                        "type": "string",
                        "example": "3.5",
                        "default": "",
                    },
                    "guards": {
                        "description": (
                            "Set this to False during an incident to turn off ``start_check``, "
                            "``guard_mark_success``, ``guard_partial_clears`` and ``guard_airflow_api`` at "
                            "once, and the protection of XComs and the task state store. Any user who can "
                            "edit task instances can then bypass an approval."
                        ),
                        "version_added": "0.3.0",
                        "type": "boolean",
                        "example": "False",
                        "default": "True",
                    },
                    "guard_mark_success": {
                        "description": (
                            "Whether marking a Handoff task as successful requires permission to edit "
                            "Variables. If disabled, any user who can edit task instances can bypass an "
                            "approval. If empty, the value of ``guard_airflow_api`` applies."
                        ),
                        "version_added": "0.2.0",
                        "type": "string",
                        "example": "True",
                        "default": "",
                    },
                    "guard_partial_clears": {
                        "description": (
                            "Whether a user who clears an upstream task of an open or decided approval must "
                            "also clear the approval and the tasks between them. Users with permission to "
                            "edit Variables are exempt."
                        ),
                        "version_added": "0.3.0",
                        "type": "boolean",
                        "example": "False",
                        "default": "True",
                    },
                    "start_check": {
                        "description": (
                            "Whether the API server stops a task that is about to start while an approval "
                            "that it depends on is pending, missing or rejected."
                        ),
                        "version_added": "0.3.0",
                        "type": "boolean",
                        "example": "False",
                        "default": "True",
                    },
                    "ui_details": {
                        "description": (
                            "Whether the Airflow UI shows a request's status, a link to its page in Handoff, "
                            "the field values of a prefilled link, and the reason for a refused answer. It "
                            "also hides the JSON editors of a table."
                        ),
                        "version_added": "0.3.0",
                        "type": "boolean",
                        "example": "False",
                        "default": "True",
                    },
                    "audit_snapshots": {
                        "description": (
                            "Whether audit log entries include the subject, body, values and result of a "
                            "request, truncated and with secrets masked, so that the history stays readable "
                            "after its Dag run is deleted. Submitted values are always recorded."
                        ),
                        "version_added": "0.2.0",
                        "type": "boolean",
                        "example": "False",
                        "default": "True",
                    },
                    "files_path": {
                        "description": (
                            "Where workers store attachments and the API server reads them: a URL of "
                            "Airflow's object storage, or of a shared directory such as "
                            "``file:///shared/handoff``. If it is empty, they are stored in the metadata "
                            "database, with lower limits. A form that takes a file requires it, and the API "
                            "server then also writes there."
                        ),
                        "version_added": "0.12.0",
                        "type": "string",
                        "example": "s3://aws_default@bucket/handoff",
                        "default": "",
                    },
                    "guard_airflow_api": {
                        "description": (
                            "Whether to validate and, if necessary, delay answers from the Airflow UI and "
                            "REST API. This is also the default of ``guard_mark_success``."
                        ),
                        "version_added": "0.1.0",
                        "type": "boolean",
                        "example": "False",
                        "default": "True",
                    },
                },
            },
        },
    }
