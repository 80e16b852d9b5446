"""What senders and receivers agree on: URLs, signed links, callbacks and Slack buttons."""
