"""The arguments of an operator: how they are stored, enforced, rendered and recorded."""
