"""The parts of the page of a table under review: finding rows, summing them, and changing many at once."""
