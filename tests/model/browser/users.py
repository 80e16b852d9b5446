"""Seeded users, who do on the page what they note in their intentions."""

from __future__ import annotations

import re
from decimal import Decimal

from selenium.webdriver import Keys
from tests.model.browser.intentions import Intentions
from tests.model.browser.tab import by_label

SUPPLIERS = ("Acme", "Holm", "Novak", "Rossi")
#: No user excludes the last row, because a request must release something.
ROWS = [
    {"number": f"N{number}", "supplier": supplier, "note": "open", "amount": Decimal(f"{number}.25")}
    for number, supplier in enumerate([*SUPPLIERS * 3, "Zoller"], 10)
]
APPROVE = "button[value=Approve]"
SEARCH = ".search button"
UNDO = "#notice [value^=undo]"
_READ_SUMMARY = """
  return [...document.querySelectorAll('#answer .row-line')].map(line => {
    const item = line.closest('li'), reason = (item.closest('.group') ?? item).querySelector('[name^=why]');
    const cells = [...item.querySelectorAll('ins')].map(
      cell => [cell.parentElement.textContent, cell.textContent]);
    return {key: line.querySelector('button').textContent, input: reason?.id, reason: reason?.value, cells};
  })"""


class User:
    """The steps that every request page allows."""

    def __init__(self, tab, rows, random):
        self.tab = tab
        self.random = random
        self.intentions = Intentions(rows)
        self.has_scripts = tab.site.allows_scripts
        self._amounts = iter(random.sample(range(100, 999), 200))

    def take_step(self):
        """Do something. Pytest shows the steps of a sequence that fails."""
        step = self.random.choice(self.list_steps())
        print(step.__name__)  # noqa: T201
        step()

    def list_steps(self):
        """Return the possible steps. Without JavaScript, only the page's own buttons keep changes."""
        steps = [self.edit_cell, self.edit_cell, self.toggle_row, self.visit_summary]
        if self.has_scripts:
            steps += [self.tab.reload, self.tab.go_back, self.tab.reopen, self.edit_while_loading]
            steps += [self.escape_while_loading, self.edit_in_second_tab]
        return steps

    def submit(self, selector):
        """Click a button, and sometimes double-click it."""
        self.tab.submit(selector, twice=self.tab.site.latency > 0 and self.random.random() < 0.5)

    def invent_value(self, column):
        """Return a value that no cell has yet."""
        number = next(self._amounts)
        return Decimal(f"{number}.50") if column == "amount" else f"n{number}"

    def choose_editable_key(self):
        """Return a row of the page that is not excluded, if there is one."""
        keys = [key for key in self.list_keys() if key not in self.intentions.reasons]
        return self.random.choice(keys) if keys else None

    def edit_cell(self):
        """Type in a cell, and sometimes press Enter."""
        key = self.choose_editable_key()
        if key is None:
            return
        column = self.random.choice(("amount", "note"))
        value = self.invent_value(column)
        self.tab.type(self.locate_cell(key, column), str(value))
        self.intentions.change(key, column, value)
        if self.random.random() < 0.5:
            self.press_enter_in_cell()

    def press_enter_in_cell(self):
        """Press Enter, which stays on the page."""
        self.tab.browser.press(Keys.RETURN)

    def edit_while_loading(self):
        """Type after pressing a button. What the page accepts, it must keep."""
        key = self.choose_editable_key()
        if key is None:
            return
        value = self.invent_value("amount")
        if self.tab.type_while_loading(self.harmless_button, self.locate_cell(key, "amount"), str(value)):
            self.intentions.change(key, "amount", value)

    def escape_while_loading(self):
        """Stop waiting for a page that saves nothing, and go on with the current one."""
        self.give_up_on(self.harmless_button)

    def give_up_on(self, button):
        """Press a button whose page is slow, and then Escape."""
        self.tab.site.delivers_forms.clear()
        is_locked, _ = self.tab.escape_while_waiting(button)
        self.tab.site.delivers_forms.set()
        assert not is_locked

    def edit_in_second_tab(self):
        """Make a change in another tab, and then load it in this one."""
        with self.tab.open_second_tab():
            if self.choose_editable_key() is None:
                return
            self.edit_cell()
        self.tab.browser.until("warning", lambda: self.tab.has("#other-tab:not([hidden])"))
        self.edit_after_second_tab()
        self.tab.reload()

    def edit_after_second_tab(self):
        """Do nothing, because the changes to a list without a key cannot be combined."""

    def visit_summary(self):
        """Check the summary, and return in any way."""
        self.open_summary()
        if self.has_scripts and self.random.random() < 0.3:
            self.give_up_on(".actions [value=back]")
        if self.has_scripts and self.random.random() < 0.5:
            self.random.choice((self.tab.reload, self.tab.go_back))()
        if self.tab.has("[name=confirmed]"):
            self.submit(".actions [value=back]")

    def approve(self):
        """Check the summary, and confirm it."""
        self.open_summary()
        if not (self.has_scripts and self.random.random() < 0.5):
            self.submit(APPROVE)
            return
        with self.tab.expect_page():
            is_locked, text = self.tab.escape_while_waiting(APPROVE)
        assert is_locked
        assert "Nothing is saved" not in text


class TableUser(User):
    """Reviews a table that has a key."""

    harmless_button = SEARCH

    def list_steps(self):
        """Return the possible steps. A banner's button makes Enter and Undo more likely."""
        steps = [*super().list_steps(), self.search, self.browse, *[self.change_matches] * 3]
        if self.tab.has("#notice button"):
            steps += [self.search, self.filter_supplier, self.press_banner_button] * 2
        if self.has_scripts and self.tab.site.latency:
            steps.append(self.reload_while_loading)
        return steps

    def list_keys(self):
        """Return the rows on the page."""
        return self.tab.read_texts(".grid tbody th")

    def locate_cell(self, key, column):
        """Return the selector of a cell's control."""
        return by_label(f"{key}, {column.title()}")

    def press_enter_in_cell(self):
        """Press Enter, which moves down, or searches if there is no JavaScript."""
        if self.has_scripts:
            super().press_enter_in_cell()
        else:
            self.tab.press_enter()

    def escape_while_loading(self):
        """Also give up on the summary."""
        self.give_up_on(self.random.choice((SEARCH, APPROVE)))

    def edit_after_second_tab(self):
        """Change this tab without loading the other's change, and perhaps go to another page."""
        self.toggle_row()
        if self.random.random() < 0.5:
            self.browse()

    def toggle_row(self):
        """Exclude a row, or include it again. A double click changes nothing."""
        key = self.random.choice(self.list_keys())
        checkbox = by_label(f"Exclude {key}")
        is_excluded = key in self.intentions.reasons
        element = self.tab.browser.find(checkbox)
        assert element.is_selected() == is_excluded, key
        is_toggled = is_excluded != element.get_property("defaultChecked")
        if is_toggled or key == ROWS[-1]["number"] or self.random.random() < 0.2:
            self.tab.click(checkbox, twice=True)
            return
        self.tab.click(checkbox)
        self.intentions.change(key, "reason", None if is_excluded else "")
        if self.has_scripts and self.random.random() < 0.3:
            self.press_enter_in_cell()

    def search(self):
        """Search with the Enter key, for something that every supplier has."""
        self.tab.type("[name=q]", self.random.choice(("n1", "n", "")))
        self.tab.press_enter()

    def browse(self):
        """Sort, turn the page or remove a filter."""
        buttons = ("[value=next]:enabled", "[value=previous]:enabled", "[value='sort:3']", ".chip")
        self.submit(self.random.choice([button for button in buttons if self.tab.has(button)]))

    def reload_while_loading(self):
        """Lose patience with a slow response."""
        script = "document.querySelector(arguments[0]).click(); setTimeout(() => location.reload(), 20)"
        with self.tab.expect_page():
            self.tab.browser.run(script, SEARCH)

    def filter_supplier(self):
        """Show one supplier, and return the rows that she expects."""
        supplier = self.random.choice(SUPPLIERS)
        if self.tab.read_value("[name=q]"):
            self.tab.type("[name=q]", "")
        self.tab.click("button" + by_label("Filter Supplier"))
        # The space closes the suggestions, which would take the first Enter in WebKit.
        self.tab.type(by_label("Filter value for Supplier"), f"{supplier} ")
        self.tab.press_enter()
        return [row["number"] for row in ROWS if row["supplier"] == supplier]

    def change_matches(self):
        """Exclude or include a supplier, or set a column in its rows."""
        keys = self.filter_supplier()
        self.tab.click(".change-all")
        column = self.random.choice(("reason", "reason", "amount", "note"))
        reasons = self.intentions.reasons
        if column == "reason" and any(reasons.get(key) for key in keys):
            self.submit("[value=include]")
            self.intentions.change_all(keys, column, None)
            return
        control = "#bulk-reason" if column == "reason" else by_label(f"New value of {column.title()}")
        value = self.invent_value(column)
        self.tab.type(control, str(value))
        if self.has_scripts and self.random.random() < 0.5:
            self.tab.press_enter()
        else:
            self.submit(f"{control} ~ button")
        self.intentions.change_all(keys, column, value)

    def press_banner_button(self):
        """Undo the last action, perhaps after another edit, or discard the restored changes."""
        if self.tab.has(UNDO) and self.random.random() < 0.6:
            self.random.choice((self.edit_cell, self.toggle_row))()
        if self.tab.has(UNDO):
            self.submit(UNDO)
            self.intentions.undo()
        elif self.tab.has("#notice [value=discard]") and self.random.random() < 0.3:
            self.submit("#notice [value=discard]")
            self.intentions.discard()

    def open_summary(self):
        """Compare the summary with the intentions, and give the missing reasons."""
        self.submit(APPROVE)
        intentions = self.intentions
        lines = self.tab.browser.run(_READ_SUMMARY)
        corrections = {
            (line["key"], re.search("Amount|Note", text)[0].lower(), value)
            for line in lines
            for text, value in line["cells"]
        }
        reasons = {line["key"]: line["reason"] for line in lines if line.get("input")}
        assert corrections == intentions.corrections, (corrections, intentions.corrections)
        assert reasons == intentions.reasons, (reasons, intentions.reasons)
        total = sum(row["amount"] for row in intentions.released)
        assert self.tab.read_texts(".totals strong") == [f"{total:,}"], total
        for line in lines:
            if line.get("reason") == "":
                reason = self.invent_value("reason")
                self.tab.type(f"#{line['input']}", reason + Keys.RETURN)
                intentions.change(line["key"], "reason", reason)


class ListUser(User):
    """Corrects a form that has a list without a key."""

    harmless_button = "[name=add]"

    def list_keys(self):
        """Return the rows on the page."""
        return list(self.intentions.rows)

    def locate_cell(self, key, column):
        """Return the selector of a cell's control."""
        return by_label(f"Invoices, row {self.list_keys().index(key) + 1}, {column.title()}")

    def toggle_row(self):
        """Remove a row other than the last, or keep it after all."""
        number, key = self.random.choice(list(enumerate(self.list_keys()[:-1], 1)))
        self.tab.click(by_label(f"Remove Invoices, row {number}"))
        self.intentions.change(key, "reason", None if key in self.intentions.reasons else "")

    def open_summary(self):
        """Compare the summary with the intentions. A form has one only after a correction."""
        self.edit_cell()
        self.submit(APPROVE)
        removed = self.intentions.reasons
        expected = {value for key, _, value in self.intentions.corrections if key not in removed}
        assert set(self.tab.read_texts(".changes ins")) == expected, expected
        assert sum("removed" in text for text in self.tab.read_texts(".changes li")) == len(removed)
