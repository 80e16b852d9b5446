"""Generated histories in which everything that a retry evaluates can change."""
