"""The types of the arguments that operators and policies share."""

from __future__ import annotations

from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, TypeAlias

if TYPE_CHECKING:
    import os

    from airflow.sdk import Context, ObjectStoragePath, XComArg

    from airflow_handoff.hitl.respondent import Respondent

#: A string, a Jinja template or the result of an upstream task.
Text: TypeAlias = "str | XComArg"
Texts: TypeAlias = "Text | Sequence[Text]"
Count: TypeAlias = "int | Text"
#: A number is in seconds, and a string is a template or in ISO 8601 format.
Duration: TypeAlias = "timedelta | float | Text"
Timeout: TypeAlias = "Duration | datetime"
_User: TypeAlias = "Text | int | Mapping[str, str] | Respondent"
Users: TypeAlias = "_User | Collection[_User]"
Notifier: TypeAlias = "Callable[[Context], object]"
Notifiers: TypeAlias = "Notifier | Sequence[Notifier]"
UserResolver: TypeAlias = (
    "Callable[[str, str], Users | Coroutine[Any, Any, Users]] | Mapping[str, Users] | str"
)
Condition: TypeAlias = "Callable[[Context], object] | Callable[[Context, Any], object] | bool | Text"
#: Maps file names to their content, or to a path object.
Attachments: TypeAlias = "Mapping[str, bytes | Text | os.PathLike[str] | ObjectStoragePath] | XComArg"
#: Takes the context, the comment of the rejection and optionally the ``Review``. Returns a ``Question``.
Revise: TypeAlias = "Callable[[Context, Any], object] | Callable[[Context, Any, Any], object]"
