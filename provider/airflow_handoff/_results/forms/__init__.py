"""Forms that are built from Pydantic models."""
