"""The former name of :mod:`airflow_handoff.notifications.builder`, which Dags may import."""

from __future__ import annotations

from airflow_handoff.notifications import builder
from airflow_handoff.notifications.builder import NothingAsked, Notification

ENDED = builder.ENDED
Letter = Notification
letters = builder.build_notifications
readers = builder.readers
request_of = builder.request_of

__all__ = ["ENDED", "Letter", "NothingAsked", "Notification", "letters", "readers", "request_of"]
