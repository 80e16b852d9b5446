"""A table of invoices, and what its page must show."""

from __future__ import annotations

from dev.samples import invoices
from tests.model.reviews import INVOICES

ROWS = invoices.build_rows(300)
ROSSI = [row for row in ROWS if row["supplier"].startswith("Rossi")]


def open_invoices(open_request, count, **arguments):
    """Open the request of a payment run with editable due dates and amounts."""
    return open_request(invoices.build_payment_run(count), invoices.PaymentRun, **INVOICES | arguments)


def index_released_invoices(journey):
    """Return the invoices that the task releases, by number."""
    return {invoice.number: invoice for invoice in journey.released.invoices}


def format_total(rows, currency):
    """Format a sum as the page does."""
    return f"{sum(row['amount'] for row in rows if row['currency'] == currency):,}"


def format_sums(rows):
    """Return the sums of some invoices as the page lists them."""
    return f"Amount {format_total(rows, 'CHF')} CHF {format_total(rows, 'EUR')} EUR"


def read_column(page, column="Number"):
    """Return one column of the page."""
    return [row[column] for row in page.table()]
