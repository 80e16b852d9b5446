"""Serve the workers when a task starts, retries or supersedes another."""
