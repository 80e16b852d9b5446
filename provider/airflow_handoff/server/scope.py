"""What the middleware and Handoff's endpoints share about a request, such as keys of its ASGI scope."""

#: Scope key that marks an internal call as already validated, so that the middleware passes it through.
VALIDATED_KEY = "airflow_handoff.validated"
#: Scope key under which Handoff's endpoints find the Airflow API client.
AIRFLOW_CLIENT_KEY = "airflow_handoff.airflow"
#: Scope key under which the guards find what "Ask again" means to clear.
PLANNED_CLEAR_KEY = "airflow_handoff.planned_clear"
#: Scope key for a signed link's query string, which is removed from the URL.
HIDDEN_QUERY_KEY = "airflow_handoff.query"


def is_link_route(path: str) -> bool:
    """Return whether a signed link instead of a login authorizes a path, which may have Airflow's prefix."""
    return path.rstrip("/").endswith(("/handoff/link", "/handoff/link/file"))
