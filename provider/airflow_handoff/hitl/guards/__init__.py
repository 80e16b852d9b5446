"""Rules that keep a downstream task from running without its approval."""
