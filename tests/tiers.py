"""Divide the cases of a parametrized test between CI, ``make test-full`` and ``make test-matrix``."""

from __future__ import annotations

import os

import pytest


def mark_full(*values):
    """Return cases of one parameter that CI does not run."""
    return [pytest.param(value, marks=pytest.mark.full) for value in values]


def list_seeds(*, ci, full, matrix):
    """Return the seeds of a generated test.

    :param ci: The seeds that CI runs.
    :param full: The number of seeds in ``make test-full``.
    :param matrix: Their number if ``HANDOFF_ALL_SEEDS`` is set, as in ``make test-matrix``.
    """
    count = matrix if os.environ.get("HANDOFF_ALL_SEEDS") else full
    return [pytest.param(seed, marks=() if seed in ci else pytest.mark.full) for seed in range(count)]
