"""Build and describe the programs of the SDKs."""

from __future__ import annotations

import functools

from dev.bundles import pack_program

from airflow_handoff.wire.limits import OLDEST_SCHEMA_VERSION
from tests.system.coordinator_settings import SDKS
from tests.system.languages import fresh_root, run, tool

RUST = SDKS / "rust"


@functools.cache  # Other tests may be running the binary.
def build_rust() -> None:
    """Build the Rust SDK's example and pack it, also for Airflow 3.3's own coordinator."""
    root = fresh_root("sdk-rust")
    run([tool("cargo"), "build", "--example", "states"], RUST)
    built = RUST / "target" / "debug"
    source = RUST / "examples" / "states.rs"
    pack_program(built / "examples" / "states", root / "states", source, OLDEST_SCHEMA_VERSION)
