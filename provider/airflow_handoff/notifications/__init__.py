"""Notifiers that send a request to its assignees, with a link to answer it.

``smtp.RequestMail``, ``slack.RequestSlackMessage``, ``apprise.RequestAppriseMessage`` and
``webhook.RequestWebhook`` use Airflow's providers and connections. Each has a package extra.
"""
