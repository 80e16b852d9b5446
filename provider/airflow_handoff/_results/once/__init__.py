"""The values that ``once()`` stores."""
