"""Ask a closed approval again, and refuse the clears that would repeat work or start none."""
