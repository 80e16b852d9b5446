"""Give a user's input to the browser to keep, and announce what comes back. Secrets are left out."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.request.controls import Form, normalize_newlines
from airflow_handoff.server.pages.unsent import passwords
from airflow_handoff.server.pages.unsent.browser_storage import BrowserDraft
from airflow_handoff.server.pages.unsent.form_input import FormInput
from airflow_handoff.server.pages.unsent.table_input import Texts


class KeptInput:
    """The part of a user's input that a browser may store."""

    def __init__(self, user_input: FormInput) -> None:
        self._input = user_input
        self._is_sensitive = passwords.build_name_check(user_input.request)
        secret_controls = passwords.list_secret_controls(user_input.form, user_input.request)
        self._secret_fields = [control.id for control in secret_controls]

    def list_secret_inputs(self) -> list[str]:
        """Return the names of the page's controls whose content must not be stored."""
        draft = self._input.draft
        cell_names = []
        for name, (key, column, displayed_texts) in draft.controls.items():
            if column is not None:
                _, texts = draft.cells.get(key, {}).get(column, (displayed_texts, displayed_texts))
                cell_names += [name] if self._is_secret_cell(key, column, texts) else []
        return self._secret_fields + cell_names

    def build_draft(
        self, owner: str, signed_inputs: str, default_options: Collection[str] | None
    ) -> BrowserDraft:
        """Return the changes for the browser to keep.

        :param default_options: The options that are selected at first, or ``None`` if they are buttons.
        """
        user_input = self._input
        request = user_input.request
        draft = user_input.draft
        fields = self._collect_field_texts()
        if user_input.comment:
            fields["comment"] = [normalize_newlines(user_input.comment)]
        options = user_input.selected_options
        if options is not None and default_options is not None and set(options) != set(default_options):
            fields["option"] = list(options)
        replaced = {
            key: {column: texts for column, texts in row.items() if texts is not None}
            for key, row in self._collect_cell_texts(draft.replaced_cells).items()
        }
        return BrowserDraft(
            owner=owner,
            ti_id=request.record.ti_id,
            digest=request.digest,
            locale=user_input.form.formats.locale or "",
            zone=str(user_input.form.formats.zone),
            cells=self._collect_cell_texts(draft.cells),
            replaced=replaced,
            excluded=draft.excluded,
            included=draft.included,
            fields=fields,
            inputs=signed_inputs,
        )

    def _collect_field_texts(self) -> dict[str, Texts | None]:
        form = self._input.form
        initial_texts = Form(form.fields, form.formats).group_texts_by_name()
        texts = form.group_texts_by_name()
        edited_names = [
            name for name in {**initial_texts, **texts} if initial_texts.get(name) != texts.get(name)
        ]
        untouched_names = {control.id for control in form.walk() if not control.touched}
        secret_names = set(self._secret_fields)
        fields: dict[str, Texts | None] = {}
        for name in edited_names:
            if name not in secret_names:
                fields[name] = texts.get(name, [])
            elif name not in untouched_names:  # A new row has inputs that are still empty.
                fields[name] = None
        return fields

    def _collect_cell_texts(
        self, edits: Mapping[str, Mapping[str, tuple[Texts, Texts]]]
    ) -> dict[str, dict[str, Texts | None]]:
        return {
            key: {
                column: None if self._is_secret_cell(key, column, texts) else texts
                for column, (_, texts) in row.items()
            }
            for key, row in edits.items()
            if row
        }

    def _is_secret_cell(self, key: str, column: str, texts: Sequence[str]) -> bool:
        review = self._input.review
        if review is None or passwords.has_sensitive_key(texts):
            return True
        return passwords.is_secret_cell(review, key, column, self._is_sensitive)


def build_restore_notice(user_input: FormInput) -> Notice | None:
    """Announce the changes that the browser has kept."""
    lines = [(line, "") for line in user_input.conflicts]
    repeated = user_input.describe_repeated_exclusions()
    if not (user_input.has_edits or user_input.comment or user_input.selected_options is not None):
        if not lines and not user_input.lost_texts:
            return Notice("warning", repeated) if repeated else None
        title = "Your unsent changes were not restored."
        text = (
            repeated if user_input.is_current else f"The request has changed since you made them. {repeated}"
        )
        return Notice("bad", title, text, lines)
    text = "They count only after you answer."
    if not user_input.is_current:
        text = f"The request has changed since you made them, so review it again. {repeated} {text}"
    title = "Your unsent changes were restored."
    if lines:
        title = "Your unsent changes were restored, except for these."
    button = ("discard", "Discard them")
    return Notice("warning", title, text, lines, button=button, assumes_unsent=True)
