"""The names that users see for the channels of answers."""

_LABELS = {
    "airflow": "Airflow UI or API",
    "answer": "REST API",
    "approve": "REST API",
    "link": "signed link",
    "page": "request page",
    "slack": "Slack",
}


def describe_channel(channel: str) -> str:
    """Describe a stored channel. ``approve`` is the name of an endpoint, which also receives rejections."""
    return _LABELS.get(channel, channel)
