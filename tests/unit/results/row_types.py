"""Generated classes of rows. Each knows, without asking Handoff, what its rows mean."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Callable
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any
from uuid import UUID

from dev.harness import SINCE_32
from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    computed_field,
    create_model,
)

from airflow_handoff.compat.taskflow import allow_deserialization

_NUMBERS = itertools.count()
NOON = datetime(2027, 1, 4, 12)
BERLIN = timezone(timedelta(hours=1))


@dataclasses.dataclass(frozen=True)
class Kind:
    """A type of value, with its generator and the conversions to and from JSON."""

    python: type
    make: Callable
    read: Callable
    write: Callable = str


MONEY = Kind(Decimal, lambda r: Decimal(r.randrange(1, 10**7)).scaleb(-2), Decimal)
KINDS = (
    MONEY,
    Kind(Decimal, lambda r: Decimal(r.randrange(1, 999) * 100).normalize(), Decimal, lambda one: f"{one:f}"),
    Kind(int, lambda r: r.randrange(-999, 10**12), int, int),
    Kind(float, lambda r: r.randrange(1, 10**6) / 7, float, float),
    Kind(bool, lambda r: r.random() < 0.5, bool, bool),
    Kind(str, lambda r: r.choice(["Zürich", "007", "a\nb", "=1+1", "x" * 50]), str),
    Kind(date, lambda r: NOON.date() + timedelta(r.randrange(400)), date.fromisoformat),
    Kind(
        datetime,
        lambda r: NOON + timedelta(minutes=r.randrange(9999)),
        datetime.fromisoformat,
        datetime.isoformat,
    ),
    Kind(
        datetime,
        lambda r: NOON.replace(tzinfo=BERLIN) + timedelta(minutes=r.randrange(9999)),
        datetime.fromisoformat,
        datetime.isoformat,
    ),
)
if SINCE_32:  # Airflow 3.1 cannot store a UUID.
    KINDS += (Kind(UUID, lambda r: UUID(int=r.getrandbits(128)), UUID),)
#: Amounts are written in cents, and read back from them.
CENTS = Kind(Decimal, MONEY.make, lambda cents: Decimal(cents).scaleb(-2), lambda amount: int(amount * 100))
#: Features of a model's field. No XCom can carry those in ``LOSSY``, so a task may refuse them.
LOSSY = ("adds tax", "writes doubled")
FEATURES = ("plain", "alias", "serialization alias", "validation alias", "both aliases", "rounds", "cents")


def _from_cents(value):
    return Decimal(value).scaleb(-2) if isinstance(value, int) else value


@dataclasses.dataclass
class Column:
    """A field of a generated class."""

    name: str
    kind: Kind
    feature: str = "plain"
    has_default: bool = False

    @property
    def shown_as(self):
        """The column's name on the page."""
        is_renamed = self.feature in ("alias", "serialization alias", "both aliases")
        return f"{self.name}Out" if is_renamed else self.name

    @property
    def passed_as(self):
        """The name of the constructor's argument."""
        if self.feature in ("validation alias", "both aliases"):
            return f"{self.name}In"
        return self.shown_as if self.feature == "alias" else self.name

    def stored(self, value):
        """Return what the field holds after it has been given *value*."""
        if self.feature == "rounds":
            return round(value, 1)
        return value * Decimal("1.19") if self.feature == "adds tax" else value

    def definition(self, choose):
        """Return the annotation and the ``Field`` of a model."""
        extras = {
            "rounds": [AfterValidator(self.stored)],
            "adds tax": [AfterValidator(self.stored)],
            "writes doubled": [PlainSerializer(lambda amount: str(amount * 2))],
            "cents": [BeforeValidator(_from_cents), PlainSerializer(CENTS.write)],
        }.get(self.feature, [])
        options: dict[str, Any] = {}
        if self.shown_as != self.name:
            options["serialization_alias"] = self.shown_as
        if self.passed_as != self.name:
            options["validation_alias"] = self.passed_as
        if self.feature == "alias":
            options = {"alias": self.shown_as}
        if self.has_default:
            options["default"] = self.kind.make(choose)
        return Annotated[(self.kind.python, Field(), *extras)], Field(**options)


def _columns(choose, features):
    found = [Column("id", Kind(str, None, str), choose.choice(features[:5])), Column("net", MONEY)]
    for number in range(choose.randrange(1, 5)):
        feature = choose.choice(features)
        kind = choose.choice(KINDS) if feature in FEATURES[:5] else MONEY
        if feature == "cents":
            kind = CENTS
        found.append(Column(f"c{number}", kind, feature, has_default=choose.random() < 0.5))
    return found


def published(cls):
    """Make a class importable under a new name, as one in a Dag file is."""
    cls.__module__ = __name__
    cls.__name__ = cls.__qualname__ = f"Generated{next(_NUMBERS)}"
    globals()[cls.__name__] = cls
    allow_deserialization(cls)
    return cls


class RowType:
    """Dictionaries, and the base of the other kinds of row.

    :ivar calculated: The columns that the class adds. ``gross`` is twice ``net``.
    """

    cls: type = dict

    def __init__(self, choose):
        self.columns = _columns(choose, ("plain",))
        self.calculated = []
        self.extra = []

    @property
    def is_lossy(self):
        """Whether a task may refuse such rows."""
        return any(column.feature in LOSSY for column in self.columns)

    @property
    def all_columns(self):
        """Every column that the page must show."""
        return [*self.columns, *self.extra, *self.calculated]

    def values(self, choose, key):
        """Return random input for a row."""
        others = [*self.columns[1:], *self.extra]
        return {"id": key} | {column.name: column.kind.make(choose) for column in others}

    def build(self, values):
        """Create a row."""
        return self.cls(**{one.passed_as: values[one.name] for one in (*self.columns, *self.extra)})

    def attributes(self, row):
        """Read a row as a downstream task does."""
        if isinstance(row, dict):
            return dict(row)
        return {column.name: getattr(row, column.name) for column in self.all_columns}

    def meaning(self, shown):
        """Read a row as an approver or an auditor does."""
        assert shown.keys() == {column.shown_as for column in self.all_columns}
        return {column.name: column.kind.read(shown[column.shown_as]) for column in self.all_columns}


class DataclassType(RowType):
    """A dataclass, whose ``__post_init__`` may change or add fields."""

    def __init__(self, choose):
        super().__init__(choose)
        self.columns = _columns(choose, ("plain",) * 8 + ("rounds", "adds tax"))
        fields = [(column.name, column.kind.python) for column in self.columns]
        if choose.random() < 0.4:
            self.calculated = [Column("gross", MONEY)]
            fields.append(("gross", Decimal, dataclasses.field(init=False)))

        def post_init(row):
            for column in self.columns:
                object.__setattr__(row, column.name, column.stored(getattr(row, column.name)))
            if self.calculated:
                object.__setattr__(row, "gross", row.net * 2)

        options = {"namespace": {"__post_init__": post_init}, "frozen": choose.random() < 0.3}
        self.cls = published(dataclasses.make_dataclass("Row", fields, **options))


class ModelType(RowType):
    """A Pydantic model. Half of its fields may be declared in a base class."""

    def __init__(self, choose):
        super().__init__(choose)
        self.columns = _columns(choose, FEATURES * 3 + LOSSY)
        extra = choose.choice(["ignore", "ignore", "allow", "forbid"])
        self.extra = [Column("iban", KINDS[5])] if extra == "allow" else []

        class Base(BaseModel):
            model_config = ConfigDict(
                extra=extra,
                populate_by_name=choose.random() < 0.3,
                serialize_by_alias=choose.random() < 0.2,
                frozen=choose.random() < 0.2,
            )

        class WithGross(Base):
            @computed_field
            @property
            def gross(self) -> Decimal:
                return self.net * 2

        self.calculated = [Column("gross", MONEY)] if choose.random() < 0.4 else []
        fields = [(column.name, column.definition(choose)) for column in self.columns]
        half = choose.randrange(len(fields))
        parent = create_model(
            "Parent", __base__=WithGross if self.calculated else Base, **dict(fields[:half])
        )
        self.cls = published(create_model("Row", __base__=parent, **dict(fields[half:])))
