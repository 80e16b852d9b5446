"""With FAB, looking up an assignee or a requester takes a query too."""

from tests.unit.server.pages.inbox.listed_requests import _secret  # noqa: F401
from tests.unit.server.pages.inbox.statement_counts import (  # noqa: F401
    pytestmark,
    test_inbox_omits_the_requests_of_its_own_user,
    test_lists_make_as_many_queries_for_50_requests_as_for_5,
    test_requester_cannot_approve_under_a_new_name,
)
