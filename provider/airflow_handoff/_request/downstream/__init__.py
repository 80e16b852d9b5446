"""What a decision means for other tasks."""
