"""Mutation testing of the conformance suite, with mutations derived from the message models."""
