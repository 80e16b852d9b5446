"""Maximum bipartite matching, which fills the slots of a quorum."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeVar

Holder = TypeVar("Holder")
Place = TypeVar("Place")


def assign_place(
    newcomer: Holder, list_places: Callable[[Holder], Iterable[Place]], holder_by_place: dict[Place, Holder]
) -> None:
    """Add *newcomer* to *holder_by_place* if one of its places is free, or if others can move to free one.

    :param list_places: Returns the places that a holder can take, in order of preference.
    """
    tried_places: set[Place] = set()

    def try_places(holder: Holder) -> bool:
        for place in list_places(holder):
            if place in tried_places:
                continue
            tried_places.add(place)
            if place not in holder_by_place or try_places(holder_by_place[place]):
                holder_by_place[place] = holder
                return True
        return False

    try_places(newcomer)
