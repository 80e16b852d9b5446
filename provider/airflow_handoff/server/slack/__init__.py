"""Answers from Slack. Button clicks and modal submissions go to the answer service like any other answer."""
