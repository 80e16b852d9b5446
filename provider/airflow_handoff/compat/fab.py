"""Read the configuration of the FAB auth manager."""

from __future__ import annotations

import functools
import importlib
import logging
from collections.abc import Mapping
from typing import Any

log = logging.getLogger(__name__)


def read_fab_config(manager: Any) -> Mapping[str, Any]:
    """Return the settings in ``webserver_config.py``.

    :param manager: The auth manager, if this process has one. It exposes the settings only in an API server,
        and only after FAB provider 3.5.0.
    """
    from airflow.configuration import conf

    app = getattr(manager, "flask_app", None)
    if app is None:
        app = _load_config_file(str(conf.get("fab", "config_file", fallback="")))
    config: Mapping[str, Any] = app.config
    return config


@functools.cache
def _load_config_file(path: str) -> Any:
    """Load the file into an empty Flask application, because it may use ``current_app``."""
    app = importlib.import_module("flask").Flask(__name__)
    try:
        with app.app_context():
            app.config.from_pyfile(path, silent=True)
    except Exception:
        log.exception("Could not read %s. Assuming that users cannot register.", path)
    return app
