"""Build and describe the programs of the SDKs."""

from __future__ import annotations

import functools

from tests.system.coordinator_settings import CACHE, SDKS
from tests.system.languages import fresh_root, run, tool

RUST = SDKS / "rust"


@functools.cache  # Other tests may be running the binary.
def build_rust() -> None:
    """Build the Rust SDK's example and pack it with the SDK's own packer."""
    root = fresh_root("sdk-rust")
    run([tool("cargo"), "build", "--example", "states", "--bin", "airflow-handoff-pack"], RUST)
    built = RUST / "target" / "debug"
    source = RUST / "examples" / "states.rs"
    packer = built / "airflow-handoff-pack"
    run([packer, built / "examples" / "states", "--source", source, "-o", root / "states"], CACHE)
