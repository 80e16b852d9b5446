"""Helpers that several packages share. They import neither Airflow nor the rest of Handoff."""
