"""A second module, so that the bundle has all files of the project."""

import csv
from pathlib import Path


def read_rates():
    """Return the rate of each currency."""
    lines = Path(__file__).with_name("rates.csv").read_text().splitlines()
    return dict(csv.reader(lines))
