"""The answers of a test context."""

from __future__ import annotations

import unittest
from datetime import date

from airflow_handoff_sdk import HumanTimeout, ask_human
from airflow_handoff_sdk.testing import TestAnswer, TestContext

USERS = [{"id": "1", "name": "ada"}, {"id": "2", "name": "grace"}]


class Answers(unittest.TestCase):
    """A function with two questions."""

    starts = 0

    def ask_twice(self, defaults=None):
        """Ask, and return what the answers say."""
        self.starts += 1
        form = {"day": date(2027, 1, 4), "account": "sales"}
        first = ask_human(
            "Pay?", ["Approve", "Reject"], params=form, assigned_users=USERS, timeout=60, defaults=defaults
        )
        if first.choice == "Reject":
            return f"rejected {first.timedout}"
        ask_human("Booked?")
        return f"{first.params_input['day'].day} {first.params_input['account']} {first.responded_by['name']}"

    def test_function_starts_again_after_each_answer(self):
        """Fields keep their initial values and their types."""
        context = TestContext(
            answers=[TestAnswer("Approve", by="grace", form={"day": date(2027, 1, 9)}), "OK"]
        )
        self.assertEqual((context.run(self.ask_twice), self.starts), ("9 sales grace", 3))
        self.assertEqual([question["subject"] for question in context.asked], ["Pay?", "Booked?"])

    def test_timeout_applies_the_defaults_or_fails(self):
        """An answer without options is a timeout."""
        context = TestContext(answers=[TestAnswer()])
        self.assertEqual(context.run(self.ask_twice, defaults=["Reject"]), "rejected True")
        with self.assertRaises(HumanTimeout):
            context.run(self.ask_twice)

    def test_mistake_in_the_answers_fails_the_test(self):
        """The message says which."""
        for expected, answers in {
            "no answer for 'Pay": [],
            "got \\['Yes'": ["Yes"],
            "the choice is one of": [TestAnswer("Approve", "Reject")],
            "'eve' is not an assignee": [TestAnswer("Approve", by="eve")],
            "no field 'dya'": [TestAnswer("Approve", form={"dya": 1})],
            "has no timeout": ["Approve", TestAnswer()],
            "Answer 2 was not used": ["Reject", "OK"],
        }.items():
            with self.subTest(expected), self.assertRaisesRegex(AssertionError, expected):
                TestContext(answers=answers).run(self.ask_twice)
