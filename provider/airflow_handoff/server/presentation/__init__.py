"""What the pages, the REST API and Slack say about a request and its answers."""
