"""Recognize a notifier in a later process, after its Dag was parsed again and perhaps edited."""

from __future__ import annotations

import functools
import hashlib
import inspect
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from airflow_handoff.hitl.annotations import Notifier
from airflow_handoff.hitl.delivery.failures import get_notifier_name


def assign_keys(notifiers: Iterable[Notifier]) -> dict[str, Notifier]:
    """Return the distinct notifiers by key: a name, a hash of the settings, and a number among equals."""
    notifier_by_key: dict[str, Notifier] = {}
    counts = Counter[str]()
    for notifier in notifiers:
        if notifier in notifier_by_key.values():
            continue
        settings_hash = hashlib.sha256(ascii(_list_settings(notifier)).encode()).hexdigest()[:6]
        definition = notifier.func if isinstance(notifier, functools.partial) else notifier
        prefix = f"{getattr(definition, '__name__', type(definition).__name__)}#{settings_hash}"
        counts[prefix] += 1
        notifier_by_key[f"{prefix}#{counts[prefix]}"] = notifier
    return notifier_by_key


def match_keys(earlier_keys: Collection[str], current_keys: Collection[str]) -> dict[str, str]:
    """Map each earlier key to the current one, unless its notifier was removed.

    A new key with the name of a missing one is the same notifier, perhaps with a corrected connection.
    """
    new_keys = [key for key in current_keys if key not in earlier_keys]
    matches = {}
    for key in earlier_keys:
        edited_keys = [other for other in new_keys if get_notifier_name(other) == get_notifier_name(key)]
        if key in current_keys:
            matches[key] = key
        elif edited_keys:
            matches[key] = edited_keys[0]
            new_keys.remove(edited_keys[0])
    return matches


def _list_settings(notifier: Any) -> list[str]:
    """Return the strings that a notifier was configured with. Other values may differ between processes."""
    values: list[object]
    if isinstance(notifier, functools.partial):
        values = [*notifier.args, *notifier.keywords.values()]
    elif inspect.isfunction(notifier):
        values = [*notifier.__code__.co_consts, *notifier.__code__.co_names]
    else:
        attributes = getattr(getattr(notifier, "__self__", notifier), "__dict__", {})
        values = [value for name, value in attributes.items() if not name.startswith("_")]
    for name in getattr(notifier, "template_fields", ()):
        field = getattr(notifier, name, None)
        if isinstance(field, Mapping):
            values += field.values()
        elif isinstance(field, list | tuple):
            values += field
    return [value for value in values if isinstance(value, str)]
