"""Tests of the conformance test suite."""
