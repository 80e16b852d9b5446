"""The link signing key of the shared Airflow."""

LINK_KEY = "campaign-link-key-campaign-link-key"
