"""Run this suite with every installed CPython 3.8 or later.

It searches ``PATH``, pyenv and uv, and has no dependencies. It exits with 1 if the suite fails in any
interpreter, or if no supported interpreter exists.
"""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
LEAST = (3, 8)
_PROBE = (
    "import sys, platform; print(sys.implementation.name, *sys.version_info[:2], platform.python_version())"
)


def candidates():
    """Yield programs that may be interpreters, the running one first."""
    yield Path(sys.executable)
    homes = [Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv") / "versions"]
    homes.append(Path(os.environ.get("UV_PYTHON_INSTALL_DIR") or Path.home() / ".local/share/uv/python"))
    for home in homes:
        yield from sorted(home.glob("*/bin/python3"))
    names = [f"python3.{minor}" for minor in range(LEAST[1], 21)]
    for folder in os.get_exec_path():
        yield from (Path(folder) / name for name in names)


def interpreters():
    """Return one interpreter for each minor version, by that version."""
    found = {}
    for path in candidates():
        if not path.is_file():
            continue
        done = subprocess.run(
            [str(path), "-c", _PROBE], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, check=False
        )
        words = done.stdout.decode().split()
        if done.returncode or not words or words[0] != "cpython":
            continue
        version = (int(words[1]), int(words[2]))
        if version >= LEAST and version not in found:
            found[version] = (path, words[3])
    return found


def run_suite(path):
    """Run the suite with one interpreter; return its exit code and the lines that it printed."""
    done = subprocess.run(
        [str(path), "-m", "unittest", "discover", "-s", str(HERE), "-t", str(HERE)],
        env={**os.environ, "PYTHONPATH": str(HERE.parent / "src")},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=False,
    )
    return done.returncode, [line for line in done.stdout.decode().splitlines() if line]


def main():
    """Run the suite with each, as many at once as there are processors, and print a line for each."""
    failed = []
    found = interpreters()
    if not found:
        print("no CPython from 3.8 on was found")
        return 1
    ordered = sorted(found.items())
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        results = list(pool.map(run_suite, [path for _, (path, _) in ordered]))
    for (version, (_, full)), (code, lines) in zip(ordered, results):
        count = next((line for line in lines if line.startswith("Ran ")), "ran nothing")
        passed = code == 0 and "Ran 0" not in count
        print(f"CPython {full}: {'passed' if passed else 'FAILED'} ({count})", flush=True)
        if not passed:
            failed.append(version)
            print("\n".join(lines[-25:]))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
