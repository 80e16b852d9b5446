"""After any votes, corrections, crashes, retries and clears, the export agrees with what happened."""

from __future__ import annotations

import pytest
from tests.model.generated.ledger import Ledger

#: A table of models with a quorum, and a list without one.
QUICK = (1, 2)


@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=[] if n in QUICK else pytest.mark.full) for n in range(20)]
)
def test_export_has_what_downstream_received_and_who_changed_it(airflow, record_property, seed):
    ledger = Ledger(airflow, seed)
    ledger.play(steps=6)
    record_property("reached", dict(ledger.reached))
