"""The type of a form field that a user answers with a file."""

from __future__ import annotations

from typing import Any

from pydantic import ConfigDict, GetJsonSchemaHandler

from airflow_handoff._store import directories, objects, variables
from airflow_handoff.compat.taskflow import allow_deserialization
from airflow_handoff.exceptions import FileUnreadable
from airflow_handoff.hitl.fields.files import FILE_SCHEMA
from airflow_handoff.hitl.uploads import Upload

__all__ = ["FileUnreadable", "UploadedFile"]


class UploadedFile(Upload):
    """A file in an answer. Only its description passes through XComs.

    ``UploadedFile(**value)`` restores it from ``params_input``.

    :param name: The label that the user has given it. Do not use it as a path.
    :param size: The number of bytes.
    :param sha256: The hash of its content.
    """

    # Earlier versions of Pydantic cannot convert an instance to JSON until its class is built.
    model_config = ConfigDict(defer_build=False)

    def read_bytes(self) -> bytes:
        """Return the content from ``[handoff] files_path``, after verifying its hash.

        :raises FileUnreadable: If it is missing or was changed, or the store fails.
        """
        try:
            content = objects.read_object(objects.ObjectKey(*self.run, self.sha256), self.size)
            if content is None:
                directories.require_mounted(variables.read_in_task)
        except objects.StoreUnavailable as error:
            # A validator's error is shown to the user, who must not learn where the store is.
            raise FileUnreadable(
                f"{self.name!r} cannot be read, because its storage is unavailable."
            ) from error
        if content is None:
            raise FileUnreadable(f"{self.name!r} is missing from its storage, or was changed there.")
        return content

    @classmethod
    def __get_pydantic_json_schema__(cls, _schema: Any, _handler: GetJsonSchemaHandler, /) -> dict[str, Any]:
        return dict(FILE_SCHEMA)


allow_deserialization(UploadedFile)
