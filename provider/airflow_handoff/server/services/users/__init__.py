"""Identify users, and decide what they may read and answer."""
