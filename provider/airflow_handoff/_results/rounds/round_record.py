"""What approvers have changed in earlier rounds. A new draft has their corrections, and lacks their rows."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff._results.pending import Release, serialize_fields

#: The ``before`` and ``after`` of each changed field or cell, by name.
Diff = dict[str, dict[str, Any]]


@dataclass(frozen=True)
class RoundRecord:
    """The changes up to the end of a round.

    :param excluded: The items of ``excluded``, by row key.
    :param rows: The corrected cells, by row key.
    """

    excluded: dict[str, dict[str, Any]] = field(default_factory=dict)
    fields: Diff = field(default_factory=dict)
    rows: dict[str, Diff] = field(default_factory=dict)

    @classmethod
    def from_xcom(cls, value: Mapping[str, Any] | None) -> RoundRecord:
        """Reverse :meth:`to_xcom`."""
        return cls(**{name: dict(pairs) for name, pairs in (value or {}).items()})

    def to_xcom(self) -> dict[str, Any]:
        """Return each part as pairs, because a row's key may be one that Airflow reserves."""
        return {name: list(map(list, part.items())) for name, part in vars(self).items()}

    def add_release(self, release: Release, excluded: Mapping[str, dict[str, Any]]) -> RoundRecord:
        """Add the changes of a later round, and drop the corrections that its draft does not have."""
        row_diffs = release.table.build_row_diffs(release.rows) if release.table else {}
        rows = {
            key: _chain_diffs(self.rows.get(key, {}), row_diffs.get(key, {}), row)
            for key, row in release.rows.items()
            if key in self.rows or key in row_diffs
        }
        values = serialize_fields(release.result, release.table.table if release.table else None)
        field_diff = {
            name: change for name, change in release.diff.items() if change not in row_diffs.values()
        }
        return RoundRecord(
            {**self.excluded, **excluded},
            _chain_diffs(self.fields, field_diff, values),
            {key: diff for key, diff in rows.items() if diff},
        )

    def build_diff(self, table_field: str | None) -> dict[str, Any]:
        """Return the value of ``diff``. A row with the name of a changed field gets a prefix."""
        rows = {
            f"{table_field}.{key}" if key in self.fields else key: diff for key, diff in self.rows.items()
        }
        return {**self.fields, **rows}


def _chain_diffs(earlier: Diff, later: Diff, values: Mapping[str, Any]) -> Diff:
    """Combine the changes of two rounds, given the values after both."""
    diff = dict(later)
    for name, change in earlier.items():
        if name not in values:
            continue
        proposed = later[name]["before"] if name in later else values[name]
        if proposed == change["after"]:
            diff[name] = {"before": change["before"], "after": values[name]}
            if change["before"] == values[name]:
                del diff[name]
    return diff
