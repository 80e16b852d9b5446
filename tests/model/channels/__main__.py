"""Compare the channels with generated histories until a time budget is spent."""

import sys

from tests.model.command import main

sys.exit(main(__package__))
