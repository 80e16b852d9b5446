"""The checks of a request that run when its Dag is parsed."""
