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
#: More strings that a parser could take for a number, a constant, a date, a UUID or JSON.
LOOKALIKES = [
    "1e5", "0x1F", "-0", "+1", "NaN", "Infinity", "true", "yes", "None", "nil", "~", "2026-11-30", "12:30",
    "PT5S", "00000000-0000-0000-0000-00000000001A", "{}", '{"a": 1}', "[1, 2]", '"text"',
    "2027-01-01T10:00:00.123456Z", "2027-01-01T10:00:00.123456789+05:45",
]  # fmt: skip
#: Control characters, Unicode's line breaks, and the characters at the limits of UTF-8's and UTF-16's ranges.
CHARACTERS = [
    "\x01\x1b\x7f", "\x80\x85\xa0", "\u07ff\u0800", "\u2028\u2029", "\ud7ff\ue000", "\ufffd", "\U00010000",
]  # fmt: skip
#: Both sides of the length limits of MessagePack's string formats, whether they are read as signed or not.
_BYTE_LENGTHS = [31, 32, 127, 128, 255, 256, 2**15 - 1, 2**15, 2**16 - 1, 2**16]
#: Strings of these lengths, abbreviated as in the case files. Two-byte characters show a count of characters.
SIZED_STRINGS = [
    *({"$repeat": ["x", length]} for length in _BYTE_LENGTHS),
    *({"$repeat": ["ü", length // 2]} for length in _BYTE_LENGTHS if length % 2 == 0),
]
#: Lists and maps at the limit of the short formats, and those that a language could turn into a matrix,
#: a table or a list.
SHAPES = [
    *(list(range(length)) for length in (15, 16)),
    *({f"k{index}": index for index in range(length)} for length in (15, 16)),
    [[1, 2], [3, 4]], [[]], ["one"], [1, "1"], [{"a": 1}, {"a": 2, "b": None}], {"0": "a", "1": "b"},
]  # fmt: skip
#: Values that some languages treat as missing. They must also be sent alone to show that bug.
FALSY: dict[str, Any] = {"zero": 0, "false": False, "empty-text": "", "empty-list": [], "empty-map": {}}
#: All values as one, except for the long strings.
TABLE: dict[str, Any] = {
    "floats": FLOATS,
    "integers": INTEGERS,
    "strings": [*STRINGS, *LOOKALIKES, *CHARACTERS],
    "shapes": SHAPES,
    "members": {**FALSY, "null": None, "true": True},
    "items": [*FALSY.values(), None, True, [1]],
    "keys": {"1": 1, "a.b": 2, "Key": 3, "key": 4, "größe": 5},
}
#: The first and the last instance of a mapped task, with Airflow's default ``max_map_length``.
FIRST_INSTANCE: dict[str, Any] = {"map_index": 0, "try_number": 1, "max_tries": 299, "should_retry": True}
LAST_INSTANCE: dict[str, Any] = {"map_index": 1023, "try_number": 300, "max_tries": 299}
RUN_ID = "manual__2026-11-30T10:00:00+05:45 Grüße "
