"""Read, verify and index the bundles that contain non-Python tasks."""
