"""Rules that keep a downstream task from running without its approval.

In the examples, ``ask`` is an approval, ``choose`` is a branch, ``pay[x]`` expands over ``x``, and
``pay{rule}`` has a trigger rule. ``min_one`` is ``none_failed_min_one_success``. These terms recur:

decider
    A request, a summary or the gate of a loop.
excluded
    Named in the routing of a decision, so that the task is skipped whatever its trigger rule.
stopped
    Unable to run, because it is excluded or because of the states of the tasks before it.
unstopped
    Not stopped by skipping although it must not run, so that a rejection fails the approval instead.
join
    A task whose trigger rule lets it run after a skipped parent. It is *explained* if that rule has another
    reason than the approval, and *intended* if its author has silenced the finding about it.
"""
