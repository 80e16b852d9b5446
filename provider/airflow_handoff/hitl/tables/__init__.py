"""Tables under review: their patches, corrections and sums."""
