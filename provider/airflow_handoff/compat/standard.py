"""The standard provider's HITL classes, with fallbacks if it is not installed."""

from __future__ import annotations

import importlib
import sys
from typing import Any

from airflow_handoff.compat.errors import AirflowException

try:
    from airflow.providers.standard.exceptions import (
        HITLRejectException,
        HITLTimeoutError,
        HITLTriggerEventError,
    )
except ImportError:

    class HITLTriggerEventError(Exception):  # type: ignore[no-redef]
        """A fallback for when the standard provider is not installed."""

    class HITLTimeoutError(HITLTriggerEventError):  # type: ignore[no-redef]
        """A fallback for when the standard provider is not installed."""

    class HITLRejectException(AirflowException):  # type: ignore[no-redef]
        """A fallback for when the standard provider is not installed."""


try:
    from airflow.sdk import SkipMixin
except ImportError:  # Airflow 3.1
    from airflow.providers.standard.utils.skipmixin import SkipMixin  # type: ignore[assignment]

try:
    from airflow.sdk import BranchMixIn
except ImportError:  # Airflow 3.1
    from airflow.providers.standard.operators.branch import BranchMixIn  # type: ignore[assignment]

__all__ = [
    "REPLACEMENTS",
    "BranchMixIn",
    "HITLRejectException",
    "HITLTimeoutError",
    "HITLTriggerEventError",
    "SkipMixin",
    "load_request_input",
    "register_virtual_subclasses",
]

_MODULE = "airflow.providers.standard.operators.hitl"
#: Handoff's operators, by the name of the standard operator that each replaces.
REPLACEMENTS: dict[str, type] = {}


def load_request_input() -> Any:
    """Return the standard provider's ``request_input`` function.

    :raises AttributeError: If the installed version does not have it.
    """
    return importlib.import_module(_MODULE).request_input


def register_virtual_subclasses(*, load: bool) -> bool:
    """Register Handoff's operators as virtual subclasses of the standard operators.

    :param load: Whether to import the standard operators if they are not imported yet.
    :returns: Whether the classes were registered.
    """
    if load:
        try:
            __import__(_MODULE)
        except ImportError:
            return False
    module: Any = sys.modules.get(_MODULE)
    if module is None:
        return False
    for name, replacement in REPLACEMENTS.items():
        standard_class = getattr(module, name, None)
        if standard_class is not None and not issubclass(replacement, standard_class):
            standard_class.register(replacement)
    return True
