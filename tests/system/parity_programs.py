"""Build the programs that are compared across coordinators."""

from __future__ import annotations

import functools
import shutil
import sys
from pathlib import Path

from tests.system import languages
from tests.system.coordinator_settings import CACHE
from tests.unit.sdks import programs


@functools.cache
def build() -> None:
    """Build the compiled programs and pack them for their coordinators."""
    work = CACHE / "differential"
    shutil.rmtree(work, ignore_errors=True)
    languages.fresh_root("differential-none")
    for language in ("go", "rust"):
        (program,) = programs.build(language, "differential", work)
        metadata, root = work / "metadata.yaml", languages.fresh_root(f"differential-{language}")
        metadata.write_text(languages.run([program, "--airflow-metadata"], work))
        handoff = Path(sys.executable).with_name("handoff")
        languages.run(
            [handoff, "bundle", "pack", program, "--metadata", metadata, "-o", root / "tasks"], work
        )
