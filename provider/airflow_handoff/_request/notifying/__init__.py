"""Send the notifications of a request, and retry those that fail."""
