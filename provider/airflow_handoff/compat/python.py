"""Differences between Python versions."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable


def get_signature(function: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a signature, also if an annotation has a name that is imported only for type checkers."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
    return inspect.signature(function, follow_wrapped=follow_wrapped)


def is_template_string(value: object) -> bool:
    """Return whether a value is a t-string, which Python has since 3.14."""
    return type(value).__module__ == "string.templatelib"
