"""Integers, floats and decimals, in the notation of the user's locale."""

from __future__ import annotations

import functools
import math
import operator
import re
import unicodedata
from collections.abc import Iterator
from decimal import Decimal
from fractions import Fraction
from typing import Any, ClassVar, NamedTuple

from airflow_handoff.hitl.fields.base import FieldType, Formats, InvalidInput, Path

# Lengths are limited, because exact arithmetic on 1e999999999 would not finish.
_CANONICAL = re.compile(r"[-+]?([0-9]{1,400}(\.[0-9]{0,400})?|\.[0-9]{1,400})([eE][-+]?[0-9]{1,3})?")
#: Reads as thousands in some locales and as a fraction in others.
_AMBIGUOUS = re.compile(r"([-+]?[1-9]\d{0,2})([.,])(\d{3})")
#: A decimal point that cannot be a thousands separator.
_PLAIN_POINT = re.compile(r"[-+]?(\d+\.\d{1,2}|0?\.\d+)")
#: What East Asian keyboards type. NFKC would also turn a superscript into another digit.
_ASCII_SIGNS = str.maketrans(
    {
        "\N{MINUS SIGN}": "-",
        "\N{FULLWIDTH HYPHEN-MINUS}": "-",
        "\N{FULLWIDTH PLUS SIGN}": "+",
        "\N{FULLWIDTH COMMA}": ",",
        "\N{FULLWIDTH FULL STOP}": ".",
        "\N{IDEOGRAPHIC FULL STOP}": ".",
    }
)
_BOUND_PHRASES = {
    "minimum": "at least",
    "exclusiveMinimum": "more than",
    "maximum": "at most",
    "exclusiveMaximum": "less than",
}
_BOUND_TESTS = {
    "minimum": operator.ge,
    "exclusiveMinimum": operator.gt,
    "maximum": operator.le,
    "exclusiveMaximum": operator.lt,
}


def to_decimal(value: object) -> Decimal:
    """Convert a JSON number or numeric string as it is written, so that 0.1 is exactly one tenth.

    :raises ValueError: If the value is not a finite number.
    """
    if not _CANONICAL.fullmatch(str(value)):
        raise ValueError(f"not a number: {value!r}")
    return Decimal(str(value))


def count_decimal_places(value: object) -> int:
    """Count the digits after the decimal point, including trailing zeros. 0 if *value* is not a number."""
    if not _CANONICAL.fullmatch(str(value)):
        return 0
    _, _, fraction = f"{to_decimal(value):f}".partition(".")
    return len(fraction)


class _Notation(NamedTuple):
    point: str
    separator: str
    last_group_digits: int
    other_group_digits: int


@functools.cache
def _load_notation(locale: str | None) -> _Notation:
    if locale is None:
        return _Notation(".", separator="", last_group_digits=3, other_group_digits=3)
    from babel import Locale, numbers

    sizes = Locale.parse(locale).decimal_formats[None].grouping
    return _Notation(numbers.get_decimal_symbol(locale), numbers.get_group_symbol(locale), *sizes)


def format_number(number: Decimal, formats: Formats, *, places: int = 0, grouped: bool = True) -> str:
    """Format a number with at least *places* decimal places, without rounding."""
    # Babel's format_decimal rounds to 28 digits, and drops Swiss apostrophes as if they were quotes.
    notation = _load_notation(formats.locale)
    integer_part, _, fraction = f"{number.copy_abs():f}".partition(".")
    if grouped:
        boundary = rf"(?<=\d)(?=(\d{{{notation.other_group_digits}}})*\d{{{notation.last_group_digits}}}$)"
        integer_part = re.sub(boundary, notation.separator, integer_part)
    fraction = fraction.ljust(places, "0")
    sign = "-" if number < 0 else ""
    if not fraction:
        return f"{sign}{integer_part}"
    return f"{sign}{integer_part}{notation.point}{fraction}"


def format_count(count: int, formats: Formats) -> str:
    """Format a count with the same thousands separator as the user's amounts."""
    return format_number(Decimal(count), Formats(formats.locale or "en"))


def format_row_count(count: int, formats: Formats) -> str:
    """Return a phrase such as ``2,000 rows``."""
    return "1 row" if count == 1 else f"{format_count(count, formats)} rows"


def _parse_number(text: str, formats: Formats) -> Decimal:
    """Parse localized input. Thousands separators are accepted only in the correct positions."""
    if formats.locale is None or _PLAIN_POINT.fullmatch(text):
        return to_decimal(text)
    notation = _load_notation(formats.locale)
    integer_part, point, fraction = text.partition(notation.point)
    integer_part = re.sub(rf"[\s'\u2019{re.escape(notation.separator)}]", "_", integer_part)
    groupings = ((notation.other_group_digits, notation.last_group_digits), (3, 3))
    if any(_is_grouped(integer_part, *grouping) for grouping in groupings):
        integer_part = integer_part.replace("_", "")
    if point:
        return to_decimal(f"{integer_part}.{fraction}")
    return to_decimal(integer_part)


def _is_grouped(integer: str, group_digits: int, last_group_digits: int) -> bool:
    """Return whether underscores divide an integer into groups of these sizes, as in ``12_34_567``."""
    first_group = rf"[-+]?[1-9]\d{{0,{group_digits - 1}}}"
    middle_groups = rf"(_\d{{{group_digits}}})*"
    last_group = rf"_\d{{{last_group_digits}}}"
    return re.fullmatch(first_group + middle_groups + last_group, integer) is not None


class Number(FieldType):
    """A JSON number. Whole input yields an ``int``, unless the current value is a ``float``."""

    control = "number"
    noun = "a number"
    checks_type = True
    example_value: ClassVar[Any] = "1234.56"

    @property
    def max_places(self) -> int | None:
        """The number of decimal places that the schema allows, or ``None`` if it sets no limit."""
        if "multipleOf" in self.schema:
            return count_decimal_places(self.schema["multipleOf"])
        places = self.schema.get("decimalPlaces")
        return places if isinstance(places, int) else None

    @property
    def shown_places(self) -> int:
        """The number of decimal places in the control."""
        return count_decimal_places(self.sample)

    def format_hint(self, formats: Formats) -> str:
        """Describe the allowed range."""
        bounds = [
            f"{words} {self.format_for_display(self.schema[keyword], formats)}"
            for keyword, words in _BOUND_PHRASES.items()
            if keyword in self.schema
        ]
        if not bounds:
            return ""
        return f"{' and '.join(bounds).capitalize()}."

    def describe_input(self, formats: Formats) -> str:
        """Give the limits, and an example within them that shows the decimal mark."""
        description = self._describe_range(formats)
        if self.max_places == 0 and self.schema.keys() & _BOUND_PHRASES.keys():
            return description
        example = next(filter(self._allows_example, self._iter_examples()), None)
        if example is None:
            return description
        return f"{description}, for example {' '.join(self.format_for_input(example, formats).split())}"

    def _describe_range(self, formats: Formats) -> str:
        if {"minimum", "maximum"} <= self.schema.keys():
            low, high = (
                self.format_for_display(self.schema[name], formats) for name in ("minimum", "maximum")
            )
            return f"{self.noun} from {low} to {high}"
        if limits := self.format_hint(formats):
            return f"{self.noun} that is {limits[0].lower()}{limits[1:-1]}"
        return self.noun

    def _iter_examples(self) -> Iterator[Decimal]:
        """Yield the usual example, and then numbers near the limits."""
        yield from map(Decimal, (self.example_value, "12.5", "1.5", "0.5"))
        for bound in self._read_bounds().values():
            for step in map(Decimal, ("0.5", "0.05", "0.01")):
                yield from (bound + step, bound - step)

    def _read_bounds(self) -> dict[str, Decimal]:
        return {
            keyword: to_decimal(self.schema[keyword])
            for keyword in _BOUND_PHRASES
            if _CANONICAL.fullmatch(str(self.schema.get(keyword)))
        }

    def _allows_example(self, number: Decimal) -> bool:
        places = count_decimal_places(number)
        whole_digits = max(number.adjusted() + 1, 0)
        digit_counts = {
            "maxDigits": whole_digits + max(places, self.max_places or 0),
            "maxWholeDigits": whole_digits,
        }
        step = self.schema.get("multipleOf")
        return (
            whole_digits < 12
            and all(_BOUND_TESTS[keyword](number, bound) for keyword, bound in self._read_bounds().items())
            and all(count <= self.schema.get(keyword, count) for keyword, count in digit_counts.items())
            and places <= (2 if self.max_places is None else self.max_places)
            and (not step or Fraction(number) % Fraction(str(step)) == 0)
        )

    def normalize(self, value: Any) -> Any:
        """Convert a numeric string, which a field without a schema lets through, to a number."""
        return self._dump(to_decimal(value)) if isinstance(value, str) else value

    def format_exactly(self, value: Any, formats: Formats) -> str:
        """Format the number as its input shows it."""
        return self._format_for_input(value, formats)

    def _load(self, value: Any) -> Decimal:
        number = to_decimal(value)
        if not math.isfinite(number):
            raise ValueError("out of range")
        return number

    def _to_python(self, value: Any) -> Any:
        number = self._load(value)
        return value if isinstance(value, int | float) else self._dump(number)

    def _dump(self, number: Decimal) -> Any:
        is_whole = number.as_tuple().exponent == 0 and number.adjusted() < 19
        if is_whole and not isinstance(self.sample, float):
            return int(number)
        return float(number)

    def _format_for_input(self, value: Any, formats: Formats) -> str:
        # Whole numbers are not grouped, so that editing one does not produce an ambiguous "1.300".
        places = self.max_places or 0
        grouped = bool(places or count_decimal_places(value))
        return format_number(self._load(value), formats, places=places, grouped=grouped)

    def _format_for_display(self, value: Any, formats: Formats) -> str:
        number = self._load(value)
        if number.adjusted() < 4:  # A four-digit integer is often a year or an ID.
            return self._format_for_input(value, formats)
        return format_number(number, formats, places=self.max_places or 0)

    def _parse(self, text: str, formats: Formats) -> Any:
        text = "".join(str(unicodedata.decimal(char, char)) for char in text.strip())
        text = text.translate(_ASCII_SIGNS)
        self._check_unambiguous(text, formats)
        number = self._load(_parse_number(text, formats))
        value = self._dump(number)
        if to_decimal(value) != number:
            raise InvalidInput(f"{text} would be rounded. Enter at most 15 significant digits")
        return value

    def _check_unambiguous(self, text: str, formats: Formats) -> None:
        """Ask about input like "1.200", because the user may not be following the browser's locale."""
        if formats.locale is None or not (match := _AMBIGUOUS.fullmatch(text)):
            return
        integer_part, mark, digits = match.groups()
        notation = _load_notation(formats.locale)
        if self._is_clear_mark(mark, notation):
            return
        max_places = self.max_places
        # Two or four decimal places cannot be mistaken for thousands.
        fraction = digits.removesuffix("0") if digits.endswith("0") else f"{digits}0"
        if max_places is None or (max_places > 0 and len(fraction.rstrip("0")) <= max_places):
            alternative = f"{integer_part}{notation.point}{fraction}"
        elif max_places:
            unit = "places" if max_places > 1 else "place"
            alternative = f"round it to {max_places} decimal {unit}"
        else:
            alternative = "round it"
        raise InvalidInput(f"{text} is ambiguous. Enter {integer_part}{digits} or {alternative}")

    def _is_clear_mark(self, mark: str, notation: _Notation) -> bool:
        """Return whether the field shows what a mark before three digits means."""
        max_places = self.max_places
        # The input is clear if the field cannot have three decimal places, or if it shows them.
        # It is also clear in an amount with cents, or if the current value is shown with this separator.
        places = count_decimal_places(self.sample) if max_places is None else 0
        has_cents = places == 2 and isinstance(self, DecimalNumber)
        shows_separator = has_cents or (places in (1, 2) and abs(to_decimal(self.sample)) >= 1000)
        is_thousands = mark == notation.separator and (
            shows_separator or (max_places is not None and max_places < 3)
        )
        is_fraction = mark == notation.point and (max_places or self.shown_places) == 3
        return is_thousands or is_fraction


class Integer(Number):
    """A whole number."""

    noun = "a whole number"
    example_value = 1234

    @property
    def max_places(self) -> int:
        """Always 0."""
        return 0

    def normalize(self, value: Any) -> Any:
        """Convert 3.0, which JSON Schema accepts as an integer, to 3."""
        return int(value) if isinstance(value, float) else value

    def _dump(self, number: Decimal) -> int:
        if number != int(number):
            raise ValueError("not a whole number")
        return int(number)


class DecimalNumber(Number):
    """An exact decimal, such as an amount of money. It is stored as a string and never rounded."""

    def find_errors(self, value: Any) -> Iterator[tuple[Path, str]]:
        """Also refuse a JSON number that is too long for a float, because parsing may have rounded it."""
        yield from super().find_errors(value)
        is_changed_float = isinstance(value, float) and math.isfinite(value) and value != self.sample
        if is_changed_float and (abs(value) >= 1e15 or float(f"{value:.15g}") != value):
            yield (), "a number with more than 15 digits must be sent as a string, so that it is not rounded"

    def normalize(self, value: Any) -> Any:
        """Return a string with at least as many decimal places as the current value."""
        if not _CANONICAL.fullmatch(str(value)):
            return value
        return self._dump(to_decimal(value))

    def _to_python(self, value: Any) -> Decimal:
        return self._load(value)

    def _dump(self, number: Decimal) -> str:
        if self.sample is None:
            return format_number(number, Formats(), places=self.max_places or 0)
        return format_number(number, Formats(), places=count_decimal_places(self.sample))
