"""The ``discount`` task of the Dag ``prices_runtime``, implemented with the Python SDK."""

import logging

from airflow_handoff_sdk import Skip, task


@task("prices_runtime", "discount")
def discount(prices: list, percent: int = 10) -> list:
    """Take a discount off each price."""
    if not prices:
        raise Skip("there is nothing to discount")
    logging.getLogger("prices").info("discounting %d prices by %d percent", len(prices), percent)
    return [round(price * (100 - percent) / 100, 2) for price in prices]
