"""What a retry or a clear keeps of the earlier attempts of a task."""
