"""Base exceptions, which can be imported without Airflow.

``HumanRejected``, ``HumanTimeout`` and ``SkipImpossible`` also inherit from Airflow's exceptions, so they are
in ``airflow_handoff.operators.hitl``. Client exceptions are in ``airflow_handoff.client.errors``.
"""

from __future__ import annotations


class HandoffError(Exception):
    """Base class for all Handoff exceptions."""


class EnvironmentUnfit(HandoffError, ImportError):
    """Raised if a feature requires a missing package or a newer Airflow version."""


class InvalidQuestion(HandoffError, ValueError):
    """Raised if the arguments of a request are invalid, at parse time if possible."""


class FileUnreadable(HandoffError, ValueError):
    """Raised if the content of an uploaded file cannot be read. In a validator, this refuses the answer."""


class UnknownStateVersion(HandoffError, ValueError):
    """Raised if a pending request was stored by a newer version of Handoff.

    :param found: The format version of the stored state.
    :param known: The latest supported format version.
    """

    def __init__(self, found: object, known: int) -> None:
        super().__init__(
            f"The request state has version {found!r}, but this installation supports up to {known}. "
            "Please upgrade Handoff on this component."
        )
        self.found = found
        self.known = known


class WireError(HandoffError):
    """Raised if a frame, message or log line violates the wire protocol."""


class BundleError(HandoffError):
    """Raised if a bundle is missing, ambiguous or invalid.

    :param path: The path of the bundle.
    :param reason: A description of the problem.
    """

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason


class LaunchError(HandoffError):
    """Raised if a program fails to start or connect.

    :param reason: A description of the problem, without a final period.
    :param said: The end of the program's output.
    :param fix: A suggested fix, without a final period.
    """

    def __init__(self, reason: str, *, said: str = "", fix: str = "") -> None:
        parts = [reason]
        if fix:
            parts.append(fix)
        if said:
            parts.append(f"it printed: {said}")
        else:
            parts.append("it printed nothing")
        super().__init__("; ".join(parts))
        self.reason = reason
        self.said = said
        self.fix = fix


class CapabilitiesError(HandoffError):
    """Raised if a capability manifest or its evidence, configuration or target file is invalid.

    :param path: The path of the file.
    :param reason: A description of the problem and its fix.
    :param line: The line number, starting at 1, or ``None`` if the error applies to the whole file.
    """

    def __init__(self, path: str, reason: str, line: int | None = None) -> None:
        location = f"{path}:{line}" if line else path
        super().__init__(f"{location}: {reason}")
        self.path = path
        self.reason = reason
        self.line = line


class ConformanceError(HandoffError):
    """Raised if a conformance test case, known-failures file, trace or test selection is invalid."""


def describe_import_error(error: ImportError) -> str:
    """Name the module that is missing or outdated, without the paths in the error's own message."""
    if error.name is None:
        return "a required package cannot be imported"
    if isinstance(error, ModuleNotFoundError):
        return f"the Python module {error.name} is not installed"
    return f"the installed version of the Python module {error.name} is not supported"
