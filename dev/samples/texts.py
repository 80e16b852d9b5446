"""Texts such as a language model writes, for tests and benchmarks."""

from __future__ import annotations

import random

LETTER = """Dear Ms Holm,

Thank you for writing to us about order 4711, and for the photos of the parcel. I am sorry that the lamp \
arrived with a cracked shade, and that you had to wait four days for an answer.

We will send a new shade tomorrow, and refund 20 EUR to your card for the trouble. The refund usually takes \
three to five working days. You do not need to return the broken part, but please wrap it well before you \
throw it away, because the edges are sharp.

If the new shade has not arrived by 12 January, reply to this message and I will look into it myself. We \
have also asked our warehouse to pack these lamps with more care.

Kind regards ❤️
The support team
"""
QUERY = """SELECT customer_id, sum(amount) AS revenue
FROM orders
WHERE ordered_at >= current_date - 20
  AND status <> 'cancelled'
GROUP BY customer_id
ORDER BY revenue DESC;
"""


def write_report(word_count: int, seed: int) -> str:
    """Return Markdown with the letter's words in random order, and a figure in each sentence."""
    generator = random.Random(seed)
    words = [word.lower() for word in LETTER.split() if word.isalpha()]
    sections = []
    for number in range(1, word_count // 100 + 1):
        sentences = [
            f"{' '.join(generator.choices(words, k=18)).capitalize()} {generator.randrange(100, 9999)} EUR."
            for _ in range(5)
        ]
        sections.append(f"## Region {number}\n\n{' '.join(sentences)}")
    return "\n\n".join(sections)


def edit_words(text: str, edit_count: int, seed: int) -> str:
    """Replace, remove or add a word at that many places."""
    generator = random.Random(seed)
    words = text.split(" ")
    for index in sorted(generator.sample(range(len(words)), edit_count), reverse=True):
        words[index : index + 1] = generator.choice([["revised"], [], [words[index], "indeed"]])
    return " ".join(words)
