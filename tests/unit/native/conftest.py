"""These tests run programs as those of the coordinators do."""

from tests.unit.coordinators.conftest import stage  # noqa: F401 - a fixture
