"""What each kind of request asks, and what its answer does."""
