"""The attachments and uploaded files of a request."""
