"""The former name of :mod:`airflow_handoff.notifications.builder`, which Dags may import."""

from __future__ import annotations

from airflow_handoff.notifications import builder
from airflow_handoff.notifications.builder import NothingAsked, Notification

ENDED = builder.CLOSING_EVENTS
Letter = Notification
letters = builder.build_notifications
readers = builder.find_recipients
request_of = builder.get_request_state

__all__ = ["ENDED", "Letter", "NothingAsked", "Notification", "letters", "readers", "request_of"]
