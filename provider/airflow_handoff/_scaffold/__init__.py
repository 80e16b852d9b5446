"""Project scaffolding for ``handoff init`` and ``handoff new-language``."""
