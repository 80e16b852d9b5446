"""Read email addresses. Local domains, as in ``root@localhost``, are valid."""

from __future__ import annotations

import re
from email.errors import HeaderParseError, NonASCIILocalPartDefect, ObsoleteHeaderDefect
from email.headerregistry import Address, AddressHeader
from email.policy import SMTP

#: FAB appends this to the login of a user for whom LDAP, OAuth or a proxy reports no address.
_PLACEHOLDER_ENDING = "@email.notfound"
#: Such as a period in a name, an extra comma, or an umlaut.
_HARMLESS_DEFECTS = (ObsoleteHeaderDefect, NonASCIILocalPartDefect)
_QUOTE_OR_SEMICOLON = re.compile(r'("(?:\\.|[^"\\])*")|;')


def is_placeholder(text: str) -> bool:
    """Return whether FAB has invented an address. A relay would accept mail for it, but nobody gets that."""
    return text.lower().endswith(_PLACEHOLDER_ENDING)


def parse_addresses(text: str) -> tuple[Address, ...]:
    """Return the addresses in a list with commas or semicolons, or none if any of them cannot be read."""
    line = " ".join(text.split())
    # A semicolon can also end a group, as in "team: a@example.org;".
    return _parse_header(line) or _parse_header(_QUOTE_OR_SEMICOLON.sub(lambda match: match[1] or ",", line))


def _parse_header(text: str) -> tuple[Address, ...]:
    try:
        header: AddressHeader = SMTP.header_factory("To", text)
    except (
        HeaderParseError,
        IndexError,
        AttributeError,
        TypeError,
        ValueError,
    ):  # The parser raises all of them.
        return ()
    # After any other defect, the parser has guessed an address or dropped one.
    if not all(isinstance(defect, _HARMLESS_DEFECTS) for defect in header.defects):  # type: ignore[attr-defined]
        return ()
    is_deliverable = all(
        address.domain and not is_placeholder(address.addr_spec) for address in header.addresses
    )
    return header.addresses if is_deliverable else ()
