"""Validate, order and store the answers of every channel."""
