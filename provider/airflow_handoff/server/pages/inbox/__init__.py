"""The pages that list requests: the inbox and the history."""
