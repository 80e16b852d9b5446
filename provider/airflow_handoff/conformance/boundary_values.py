"""
The values that SDKs most often change by accident.

A double holds every number here exactly, so that a language without 64-bit integers can pass. No string has a
NUL character, which PostgreSQL cannot store.
"""

from __future__ import annotations

from typing import Any

LARGEST_INTEGER = 2**53 - 1
#: Both sides of the limits of MessagePack's integer formats.
INTEGERS = [
    0, 1, 127, 128, 255, 256, 2**15, 2**16 - 1, 2**16, 2**24 + 1, 2**31 - 1, 2**31, 2**32 - 1, 2**32,
    LARGEST_INTEGER, -1, -32, -33, -128, -129, -(2**15), -(2**15) - 1, -(2**31), -(2**31) - 1,
    -LARGEST_INTEGER,
]  # fmt: skip
#: A 32-bit float turns this into 1234567.875.
AMOUNT = 1234567.89
#: This needs all 17 significant digits.
LONGEST_FRACTION = 0.30000000000000004
FLOATS = [AMOUNT, LONGEST_FRACTION, -0.1, 1e-7, 1e300, 1e-300]
#: Strings that no language needs to escape. Most look like another type, or like a format string.
PLAIN_STRINGS = [
    "0", "007", "1.10", "false", "null", "NA", "[]", "2026-11-30T10:00:00Z", "100%s {0} $1",
    "Grüße, 世界 \N{ROCKET}",
]  # fmt: skip
#: A URL or HTML decoder would change this.
LOOKS_ENCODED = "p%40ss+&amp;"
STRINGS = [
    "", " padded ", *PLAIN_STRINGS, "\"quoted\" \\n 'twice'", "e\N{COMBINING ACUTE ACCENT}",
    "\N{BYTE ORDER MARK}id", LOOKS_ENCODED,
    "x" * 31, "x" * 32, "x" * 255, "x" * 256, "ü" * 128, "tab\tand\r\nlines\n",
]  # fmt: skip
#: All strings as one, which starts and ends with white space.
TEXT = " ".join(STRINGS)
#: Values that some languages treat as missing. They must also be sent alone to show that bug.
FALSY: dict[str, Any] = {"zero": 0, "false": False, "empty-text": "", "empty-list": [], "empty-map": {}}
#: All values as one.
TABLE: dict[str, Any] = {
    "floats": FLOATS,
    "integers": INTEGERS,
    "strings": STRINGS,
    "members": {**FALSY, "null": None, "true": True},
    "items": [*FALSY.values(), None, True, [1]],
    "keys": {"1": 1, "a.b": 2, "Key": 3, "key": 4, "größe": 5},
}
#: The first and the last instance of a mapped task, with Airflow's default ``max_map_length``.
FIRST_INSTANCE: dict[str, Any] = {"map_index": 0, "try_number": 1, "max_tries": 299, "should_retry": True}
LAST_INSTANCE: dict[str, Any] = {"map_index": 1023, "try_number": 300, "max_tries": 299}
RUN_ID = "manual__2026-11-30T10:00:00+05:45 Grüße "
