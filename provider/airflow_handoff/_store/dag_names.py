"""Find Dags by the name under which pages and messages show them."""

from __future__ import annotations

import functools
from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from airflow.models.dag import DagModel
from sqlalchemy import bindparam, func, select

from airflow_handoff._store.sql import open_read_session

if TYPE_CHECKING:
    from airflow_handoff._store.sql import AnySelect

#: The characters by which an ID differs from the same ID in words.
_SEPARATORS = "_-. "


def read_similar_dags(names: Collection[str]) -> dict[str, str | None]:
    """Return the display name of each active Dag that has one of these names, as its own or as its ID.

    This ignores case and separators, so it can return more.
    """
    keys = {name.translate(dict.fromkeys(map(ord, _SEPARATORS))) for name in names}
    # SQLite changes the case of ASCII letters only.
    parameters = {"keys": sorted(key.lower() for key in keys), "names": sorted(names)}
    with open_read_session() as session:
        return {dag_id: name for dag_id, name in session.execute(_select_similar_dags(), parameters)}


@functools.cache
def _select_similar_dags() -> AnySelect:
    display_name = DagModel._dag_display_property_value
    key: Any = func.lower(func.coalesce(display_name, DagModel.dag_id))
    for separator in _SEPARATORS:
        key = func.replace(key, separator, "")
    has_key = key.in_(bindparam("keys", expanding=True))
    has_name = display_name.in_(bindparam("names", expanding=True))
    return select(DagModel.dag_id, display_name).where(~DagModel.is_stale, has_key | has_name)
