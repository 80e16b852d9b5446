"""Fail if any modules of the package import each other, also inside functions or for annotations."""

from __future__ import annotations

import graphlib
import sys

import grimp


def main(package: str = "airflow_handoff") -> int:
    """Print the first import cycle and return the exit code."""
    graph = grimp.build_graph(package, cache_dir=None)
    importers = {name: graph.find_modules_that_directly_import(name) for name in sorted(graph.modules)}
    try:
        graphlib.TopologicalSorter(importers).prepare()
    except graphlib.CycleError as error:
        print(f"Import cycle: {' -> '.join(error.args[1])}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
