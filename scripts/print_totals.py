"""Print one line with the totals of the JUnit reports on the command line."""

from __future__ import annotations

import os
import sys
from collections import Counter
from xml.etree import ElementTree


def main(paths: list[str]) -> None:
    """Add up the reports."""
    totals: Counter[str] = Counter()
    for path in filter(os.path.exists, paths):  # A suite that cannot start writes none.
        for suite in ElementTree.parse(path).iter("testsuite"):  # noqa: S314 - pytest has just written it
            for name in ("tests", "failures", "errors", "skipped"):
                totals[name] += int(suite.attrib[name])
    failed = totals["failures"] + totals["errors"]
    passed = totals["tests"] - failed - totals["skipped"]
    print(f"Total: {passed} passed, {failed} failed, {totals['skipped']} skipped")


if __name__ == "__main__":
    main(sys.argv[1:])
