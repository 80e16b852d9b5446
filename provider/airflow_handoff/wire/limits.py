"""Schema versions and size limits, in a module that is cheap to import before a launch."""

from __future__ import annotations

import msgspec

#: The newest supported supervisor schema. The models and the SDKs also support every earlier one.
SCHEMA_VERSION = "2026-12-01"
#: The oldest supported schema, used by Airflow 3.3.
OLDEST_SCHEMA_VERSION = "2026-06-16"
#: The default maximum payload size, in bytes.
DEFAULT_MAX_FRAME_BYTES = 512 * 1024 * 1024
#: The default maximum line length, in bytes.
DEFAULT_MAX_LINE = 1024 * 1024
#: The maximum nesting depth of lists and maps in a request. Airflow's models accept 250 levels.
MAX_NESTING_DEPTH = 200


class Limits(msgspec.Struct, frozen=True):
    """
    Limits on the data buffered for a peer.

    :param max_frame: The maximum payload size in either direction, in bytes.
    :param max_line: The maximum length of a log or output line, in bytes. Longer lines are truncated and
        marked.
    """

    max_frame: int = DEFAULT_MAX_FRAME_BYTES
    max_line: int = DEFAULT_MAX_LINE
