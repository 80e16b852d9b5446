"""The former name of :mod:`airflow_handoff.notifications.builder`, which Dags may import."""

from __future__ import annotations

from airflow_handoff.notifications.builder import (
    ENDED,
    NothingAsked,
    Notification,
    build_notifications,
    readers,
    request_of,
)

Letter = Notification
letters = build_notifications

__all__ = ["ENDED", "Letter", "NothingAsked", "Notification", "letters", "readers", "request_of"]
