"""The HTTP endpoints of the plugin."""
