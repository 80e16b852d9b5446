"""List the requests of a user or of a Dag run."""
