"""Build the tables of capabilities, dimensions and features."""

from __future__ import annotations

from dataclasses import replace

from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff.capabilities.claims import Claim, Claims, Status
from airflow_handoff.capabilities.dimensions import UNKNOWN, Dimension, DimensionList
from airflow_handoff.capabilities.features import Features, FeatureStatus
from airflow_handoff.capabilities.render.blocks import Block, Cell, Heading, Paragraph, Row, TableBlock
from airflow_handoff.capabilities.render.styles import DETAILED, Style

_CSS_CLASSES = {
    Status.PROVEN: "proven",
    Status.FAILING: "failing",
    Status.UNPROVEN: "unproven",
    Status.UNSUPPORTED: "quiet",
    Status.NOT_APPLICABLE: "quiet",
    Status.UNDECLARED: "quiet",
}


def build_matrix_blocks(
    sdks: tuple[Claims, ...], dimensions: DimensionList, style: Style = DETAILED
) -> tuple[Block, ...]:
    """Return a matrix with one row per dimension and one column per SDK."""
    header = (Cell("Dimension"), Cell("Tier"), *(Cell(claims.sdk) for claims in sdks))
    rows = [
        Row((Cell("Oldest Airflow"), Cell(""), *(Cell(claims.min_airflow_version) for claims in sdks))),
        Row(
            (
                Cell("Supervisor schema"),
                Cell(""),
                *(Cell(claims.supervisor_schema_version) for claims in sdks),
            )
        ),
    ]
    if style.inline_evidence:
        rows.append(Row((Cell("Evidence"), Cell(""), *(Cell(_describe_test_run(claims)) for claims in sdks))))
    for group, title in _list_groups(dimensions, style):
        rows.append(_build_group_row(title, len(header)))
        for dimension in dimensions.list_group_dimensions(group):
            cells = (build_support_cell(claims, claims.by_name[dimension.name], style) for claims in sdks)
            rows.append(Row((_build_name_cell(dimension, style), Cell(_format_tier(dimension)), *cells)))
    return TableBlock(header, tuple(rows)), _build_legend(dimensions, style), *_build_footnotes(sdks, style)


def build_sdk_blocks(claims: Claims, dimensions: DimensionList, style: Style = DETAILED) -> tuple[Block, ...]:
    """Return the table for one SDK, with its legend."""
    return (
        *_build_sdk_table(claims, dimensions, style),
        _build_legend(dimensions, style),
        *_build_footnotes((claims,), style),
    )


def _build_sdk_table(claims: Claims, dimensions: DimensionList, style: Style) -> tuple[Block, ...]:
    header = tuple(map(Cell, ("Dimension", "Tier", "Support", "Since Airflow", "Since SDK", "Note")))
    rows: list[Row] = []
    for group, title in _list_groups(dimensions, style):
        rows.append(_build_group_row(title, len(header)))
        for claim in claims.claims:
            if claim.dimension.group == group:
                support = replace(build_support_cell(claims, claim, style), title="")
                details = map(Cell, (claim.since, claim.sdk_version, claim.note))
                rows.append(
                    Row(
                        (
                            _build_name_cell(claim.dimension, style),
                            Cell(_format_tier(claim.dimension)),
                            support,
                            *details,
                        )
                    )
                )
    evidence = f", evidence: {_describe_test_run(claims)}" if style.inline_evidence else ""
    summary = (
        f"{claims.sdk}: Airflow {claims.min_airflow_version} or later, supervisor schema "
        f"{claims.supervisor_schema_version}{evidence}."
    )
    return Paragraph(summary), TableBlock(header, tuple(rows))


def build_page_blocks(
    sdks: tuple[Claims, ...], dimensions: DimensionList, style: Style = DETAILED
) -> tuple[Block, ...]:
    """Return the matrix followed by the table for each SDK."""
    blocks: tuple[Block, ...] = build_matrix_blocks(sdks, dimensions, style)
    if not style.inline_evidence:  # The cells have only marks, and the matrix is taller than a screen.
        matrix, legend, *footnotes = blocks
        blocks = (legend, matrix, *footnotes)
    for claims in sdks:
        blocks += (Heading(claims.sdk), *_build_sdk_table(claims, dimensions, style))
    return blocks


def build_dimension_blocks(dimensions: DimensionList, style: Style = DETAILED) -> tuple[Block, ...]:
    """Return a heading and a description for each dimension."""
    blocks: list[Block] = []
    for group, title in _list_groups(dimensions, style):
        blocks.append(Heading(title))
        for dimension in dimensions.list_group_dimensions(group):
            text = style.explain_dimension(dimension, dimensions.gate.name)
            if group == UNKNOWN:
                text = "A manifest declares it, but its meaning and tier are not known."
            blocks += [Heading(dimension.name, 3, code=True), Paragraph(text)]
    return tuple(blocks)


def build_feature_blocks(features: Features, style: Style = DETAILED) -> tuple[Block, ...]:
    """Return a table with one row per feature and one column per Airflow version."""
    header = (Cell("Feature"), *(Cell(f"Airflow {version}") for version in features.versions))
    rows = []
    for feature in features.features:
        cells = []
        for version in features.versions:
            support = feature.support[version]
            if support.status is FeatureStatus.ABSENT:
                cells.append(Cell(f"no: {support.description}", css_class="quiet"))
            elif support.status is FeatureStatus.PROVEN:
                tooltip = f"on {support.airflow}: {', '.join(support.passed)}"
                cells.append(Cell(f"✓ {support.description}", css_class="proven", title=tooltip))
            elif support.status is FeatureStatus.FAILING:
                cells.append(Cell(f"✗ {support.description} (failing)", css_class="failing"))
            else:
                cells.append(Cell(f"{support.description} (unproven)", css_class="unproven"))
        rows.append(Row((Cell(feature.title), *cells)))
    return TableBlock(header, tuple(rows)), Paragraph(style.feature_legend)


def build_support_cell(claims: Claims, claim: Claim, style: Style = DETAILED) -> Cell:
    """Return the cell that shows the status of one claim."""
    evidence = claims.evidence
    passed_count = len(claim.proof.passed)
    failed_count = len(claim.proof.failed)
    text = style.marks[claim.status]
    if style.inline_evidence and claim.status is Status.PROVEN and evidence is not None:
        details = (
            format_count_with_noun(passed_count, "case"),
            evidence.sdk_version,
            evidence.supervisor_schema_version,
        )
        text += f" {', '.join(part for part in details if part)}"
    elif style.inline_evidence and claim.status is Status.FAILING:
        text += f" failing {failed_count} of {format_count_with_noun(passed_count + failed_count, 'case')}"
    return Cell(text, css_class=_CSS_CLASSES[claim.status], title=claim.note)


def _build_footnotes(sdks: tuple[Claims, ...], style: Style) -> tuple[Block, ...]:
    if style.inline_evidence:
        return ()
    return tuple(Paragraph(f"Evidence for {claims.sdk}: {_summarize_evidence(claims)}.") for claims in sdks)


def _summarize_evidence(claims: Claims) -> str:
    evidence = claims.evidence
    if evidence is None:
        return "none"
    version = f"SDK version {evidence.sdk_version}, " if evidence.sdk_version else ""
    run = f"({version}schema {evidence.supervisor_schema_version}, tested with {evidence.supervisor})"
    if claims.outdated:
        return f"outdated {run}"
    proofs = [claim.proof for claim in claims.claims if claim.status in (Status.PROVEN, Status.FAILING)]
    passed_count = sum(len(proof.passed) for proof in proofs)
    total = passed_count + sum(len(proof.failed) for proof in proofs)
    return f"{passed_count} of {format_count_with_noun(total, 'case')} for claimed dimensions passed {run}"


def _describe_test_run(claims: Claims) -> str:
    if claims.evidence is None:
        return "none"
    outdated = "outdated: " if claims.outdated else ""
    return f"{outdated}{claims.evidence.sdk_version or 'no release'} under {claims.evidence.supervisor}"


def _build_legend(dimensions: DimensionList, style: Style) -> Paragraph:
    text = style.legend.format(gate=dimensions.gate.name)
    for dimension in dimensions.dimensions:
        if dimension.replaced_by:
            successors = " and ".join(dimension.replaced_by)
            text += f" {dimension.name} is from an earlier format, and was replaced by {successors}."
    return Paragraph(text)


def _list_groups(dimensions: DimensionList, style: Style) -> list[tuple[str, str]]:
    """Return the name and title of each group that has dimensions."""
    used_groups = (group for group in dimensions.groups if dimensions.list_group_dimensions(group))
    return [(group, dimensions.groups[group] or style.group_titles[group]) for group in used_groups]


def _build_group_row(title: str, width: int) -> Row:
    return Row((Cell(title), *(Cell("") for _ in range(width - 1))), heading=True)


def _build_name_cell(dimension: Dimension, style: Style) -> Cell:
    return Cell(dimension.name, code=True, title=style.describe_dimension(dimension))


def _format_tier(dimension: Dimension) -> str:
    return f"{dimension.tier} †" if dimension.conditional else dimension.tier
