"""Histories in which the Dag is deployed again while its run waits, or after it has finished."""
