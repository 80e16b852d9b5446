"""Load a project's manifests, evidence and build files for validation and rendering."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from airflow_handoff.capabilities.checks import ManifestContext, ManifestFinding, check_manifest
from airflow_handoff.capabilities.checks.finding import SECTIONS
from airflow_handoff.capabilities.checks.shape import SHAPE_RULES
from airflow_handoff.capabilities.checks.tiers import list_unmet_musts
from airflow_handoff.capabilities.claims import Claims, align_claims, build_claims, find_current_version
from airflow_handoff.capabilities.config import DEFAULT_STYLE, Config, MatrixTarget, SdkSource, remove_unmet
from airflow_handoff.capabilities.dimensions import (
    DimensionList,
    build_placeholder_dimension,
    load_known_dimensions,
    load_known_schemas,
)
from airflow_handoff.capabilities.document import read_manifest
from airflow_handoff.capabilities.evidence import evidence_path, read_evidence_beside
from airflow_handoff.capabilities.manifest import is_valid_entry
from airflow_handoff.capabilities.modes import flatten_modes
from airflow_handoff.exceptions import CapabilitiesError


def check_sdk(source: SdkSource, *, require_evidence: bool = False) -> tuple[ManifestFinding, ...]:
    """
    Validate an SDK's files and return all findings, including those for unreadable files.

    :param require_evidence: Also require passing evidence for each claim, unless the SDK is exempt.
    """
    try:
        return check_manifest(
            read_subject(source), require_evidence=require_evidence and source.require_evidence
        )
    except CapabilitiesError as error:
        is_evidence = error.path == str(evidence_path(source.manifest))
        file_kind = "evidence" if is_evidence else "manifest"
        fix = "Fix this file so that the remaining checks can run."
        return (ManifestFinding(error.path, error.line or 1, f"unreadable-{file_kind}", error.reason, fix),)


def read_subject(source: SdkSource) -> ManifestContext:
    """
    Read an SDK's manifest and evidence.

    :raises CapabilitiesError: If either cannot be read.
    """
    subject = ManifestContext(
        flatten_modes(read_manifest(source.manifest)),
        load_known_dimensions(),
        load_known_schemas(),
        read_evidence_beside(source.manifest),
        source.build_file,
        source.unmet,
        source.new_dimensions,
    )
    return replace(subject, dimensions=subject.dimensions.adapt_to_manifest(subject.declared_names))


def remove_stale_unmet_entries(config: Config, files: Iterable[Path]) -> tuple[Config, list[str]]:
    """
    Remove obsolete ``unmet`` entries, and return the new configuration and a message for each.

    :param files: The manifests to process. If empty, all configured SDKs are processed.
    """
    messages = []
    for source in select_sdk_sources(files, config):
        try:
            unmet_names = list_unmet_musts(read_subject(source))
        except CapabilitiesError:  # The check reports this error.
            continue
        for name in source.unmet:
            if name in unmet_names:
                continue
            updated_config = remove_unmet(config, source.manifest, name)
            if updated_config != config:
                config = updated_config
                messages.append(f"{config.path}: removed '{name}' from `unmet` of {source.manifest}")
    return config, messages


def read_claims(source: SdkSource) -> Claims:
    """
    Read and combine an SDK's manifest and evidence.

    :raises CapabilitiesError: If either is unreadable or the manifest's structure is invalid.
    """
    subject = read_subject(source)
    dimensions = subject.dimensions
    placeholders = []
    for section in SECTIONS:
        for name, entry in list(subject.get_section(section).items()):
            if name in dimensions.by_name:
                continue
            if isinstance(name, str) and is_valid_entry(entry) and not subject.find_name_mistake(name):
                placeholders.append(build_placeholder_dimension(name, section))
            else:  # Only `check` reports it, so that a dimension with a new structure does not stop a table.
                del subject.root_mapping[section][name]
    dimensions = replace(dimensions, dimensions=(*dimensions.dimensions, *placeholders))
    for run_rule in SHAPE_RULES:
        for finding in run_rule(subject):
            raise CapabilitiesError(finding.path, f"{finding.message}. {finding.fix}", finding.line)
    data = subject.document.data
    return build_claims(data, dimensions, subject.evidence, find_current_version(data, source.build_file))


@dataclass(frozen=True)
class Project:
    """
    Renders the tables for a set of SDKs, which are loaded on first use.

    :param sources: The SDKs, in column order.
    :param features: The file that lists features by Airflow version.
    :param style: The table style, ``compact`` or ``detailed``.
    """

    sources: tuple[SdkSource, ...]
    features: Path | None = None
    style: str = DEFAULT_STYLE

    @property
    def sdks(self) -> tuple[Claims, ...]:
        """
        The claims of each SDK.

        :raises CapabilitiesError: If a manifest cannot be read or two SDKs have the same name.
        """
        return self._claims_and_dimensions[0]

    @property
    def dimensions(self) -> DimensionList:
        """The dimensions to display."""
        return self._claims_and_dimensions[1]

    @cached_property
    def _claims_and_dimensions(self) -> tuple[tuple[Claims, ...], DimensionList]:
        manifests_by_sdk: dict[str, Path] = {}
        sdks = []
        for source in self.sources:
            claims = read_claims(source)
            claims = replace(claims, sdk=source.name or claims.sdk)
            if claims.sdk in manifests_by_sdk:
                raise CapabilitiesError(
                    str(source.manifest),
                    f"`sdk: {claims.sdk}` is also the name in {manifests_by_sdk[claims.sdk]}; "
                    "set `name` for one of the two under `sdks` in handoff.toml",
                )
            manifests_by_sdk[claims.sdk] = source.manifest
            sdks.append(claims)
        return align_claims(sdks, load_known_dimensions())

    def update_targets(self, targets: Iterable[MatrixTarget], *, write: bool = True) -> list[Path]:
        """
        Regenerate the tables in the targets and return the files that change.

        All targets are rendered before any is written, so an error leaves every file unchanged.

        :raises CapabilitiesError: If a target cannot be rendered.
        """
        from airflow_handoff.capabilities.targets import regenerate_target

        contents = {
            target.path: regenerate_target(
                target, self.build_region_renderer(target), self.build_file_renderer(target)
            )
            for target in targets
        }
        updates = {path: content for path, content in contents.items() if content is not None}
        if write:
            for path, content in updates.items():
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content)
        return list(updates)

    def build_region_renderer(self, target: MatrixTarget) -> Callable[[str], str]:
        """Return a function that renders a named region of a target."""
        from airflow_handoff.capabilities.features import read_features
        from airflow_handoff.capabilities.render import render_blocks
        from airflow_handoff.capabilities.render.styles import STYLES
        from airflow_handoff.capabilities.render.tables import (
            build_dimension_blocks,
            build_feature_blocks,
            build_matrix_blocks,
            build_sdk_blocks,
        )

        style = STYLES[self.style]

        def get_sdk_claims(name: str) -> Claims:
            claims = next((claims for claims in self.sdks if claims.sdk == name), None)
            if claims is None:
                names = ", ".join(claims.sdk for claims in self.sdks) or "none"
                raise CapabilitiesError(
                    str(target.path), f"a marker refers to the unknown SDK `{name}`; available SDKs: {names}"
                )
            return claims

        def render_region(region: str) -> str:
            region_kind, _, name = region.partition(" ")
            if region_kind == "matrix" and not name:
                blocks = build_matrix_blocks(self.sdks, self.dimensions, style)
            elif region_kind == "sdk" and name:
                blocks = build_sdk_blocks(get_sdk_claims(name), self.dimensions, style)
            elif region_kind == "dimensions" and not name:
                blocks = build_dimension_blocks(self.dimensions, style)
            elif region_kind == "features" and not name and self.features:
                blocks = build_feature_blocks(read_features(self.features), style)
            else:
                raise CapabilitiesError(
                    str(target.path),
                    f"unknown marker `{region}`; use `matrix`, `sdk NAME`, `dimensions`, or `features` "
                    "if a features file is configured",
                )
            return render_blocks(blocks, target.format)

        return render_region

    def build_file_renderer(self, target: MatrixTarget) -> Callable[[], str] | None:
        """Return a function that renders a complete file, or ``None`` if the format requires markers."""
        from airflow_handoff.capabilities.render.data import render_json
        from airflow_handoff.capabilities.render.html import render_page
        from airflow_handoff.capabilities.render.styles import STYLES
        from airflow_handoff.capabilities.render.tables import build_page_blocks

        if target.format == "json":
            return lambda: render_json(self.sdks)
        if target.format == "html":
            style = STYLES[self.style]
            return lambda: render_page(style.page_title, build_page_blocks(self.sdks, self.dimensions, style))
        return None


def select_sdk_sources(files: Iterable[Path], config: Config | None) -> tuple[SdkSource, ...]:
    """Return the configured SDK for each manifest, or all configured SDKs if ``files`` is empty."""
    configured_sources = config.sdks if config else ()
    sources_by_manifest = {source.manifest.resolve(): source for source in configured_sources}
    selected_sources = tuple(sources_by_manifest.get(path.resolve(), SdkSource(path)) for path in files)
    return selected_sources or configured_sources
