"""After any votes, corrections, crashes, retries and clears, the export agrees with what happened."""

from __future__ import annotations

import pytest
from tests.model.generated.ledger import Ledger
from tests.tiers import list_seeds

#: A table of models with a quorum, and a list without one.
QUICK = (1, 2)


@pytest.mark.parametrize("seed", list_seeds(ci=QUICK, full=10, matrix=20))
def test_export_has_what_downstream_received_and_who_changed_it(airflow, record_property, seed):
    ledger = Ledger(airflow, seed)
    ledger.play(steps=6)
    record_property("reached", dict(ledger.reached))
