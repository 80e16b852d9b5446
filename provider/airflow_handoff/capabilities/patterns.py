"""Regular expressions for manifest values, in syntax that both Pydantic and ``re`` support."""

from __future__ import annotations

#: ``3.3``, ``3.3.2`` or a pre-release of one.
AIRFLOW_VERSION_PATTERN = r"^[0-9]+\.[0-9]+(\.[0-9]+)?((a|b|rc)[0-9]+)?$"
#: A date such as ``2026-06-16``.
SCHEMA_VERSION_PATTERN = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}$"
#: Any visible character.
VISIBLE_TEXT_PATTERN = r"[^\s\x00-\x1f]"
