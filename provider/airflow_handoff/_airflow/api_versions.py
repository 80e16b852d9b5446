"""Start Airflow's API server faster, if all its workers have the same release."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any
from unittest import mock


@contextlib.contextmanager
def drop_older_api_versions() -> Iterator[None]:
    """Build only the version of the execution API that the workers call. The others take ten seconds.

    That API builds its routes at its first request, which must therefore arrive in this context.
    """
    from airflow.api_fastapi.execution_api import versions
    from airflow.sdk.api.datamodels._generated import API_VERSION
    from cadwyn import Version, VersionBundle, route_generation

    class Transformer(route_generation._EndpointTransformer):  # type: ignore[type-arg]
        def transform(self) -> Any:
            self.routes_that_never_existed = []  # Only the dropped versions have them.
            return super().transform()

    bundle = versions.bundle
    if bundle.versions[0].value != API_VERSION:
        yield
        return
    newest = VersionBundle(bundle.head_version, Version(API_VERSION), api_version_var=bundle.api_version_var)
    with (
        mock.patch.object(route_generation, "_EndpointTransformer", Transformer),
        mock.patch.object(versions, "bundle", newest),
    ):
        yield
