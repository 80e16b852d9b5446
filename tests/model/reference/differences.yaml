# The only differences in task states and HTTP statuses that the comparison allows.
# differences.py recognizes each, and the migration page must show the same text.

rejected_item:
  situation: One instance of a mapped approval is rejected.
  standard: Later tasks of a chain still run for that item. On some Airflow versions, so do the tasks of a mapped group. If it is the first item, the run can end before the others start.
  handoff: The item is skipped in every later task that needs it.
  reason: "[Mapped approvals](../hitl/mapped-approvals.md)"

unasked_item:
  situation: One instance of a mapped approval is skipped, and the task for that item has a trigger rule that needs one success.
  standard: The task runs if any other instance succeeded.
  handoff: The task is skipped, because the success must belong to the same item.
  reason: "[The start check](../operations/security.md#the-start-check)"

shared_or_unmatched:
  situation: An instance is rejected, and the next task is not mapped, or its items cannot be matched.
  standard: An unmapped task runs. A mapped task skips the same index, which can be another item.
  handoff: The whole task is skipped, whatever its trigger rule. With `reject_policy="all"`, an unmapped task runs unless all items are rejected.
  reason: "[Mapped approvals](../hitl/mapped-approvals.md)"

no_retry:
  situation: A rejection or timeout fails a request that has `retries`.
  standard: It asks again.
  handoff: It stays failed until you clear it.
  reason: "[A decision is final](../hitl/operators.md#approvals)"

unstopped_work:
  situation: A rejection skips the path to a join with `none_failed_min_one_success`, which has another reason for that rule, such as a branch. Or a later mapped task without `none_failed` would run for a rejected item.
  standard: That task runs.
  handoff: The approval fails without retries, so the task does not run.
  reason: "[Mistakes that fail a task](guards.md#mistakes-that-fail-a-task)"

mark_success:
  situation: A user without the Op role marks a request as successful.
  standard: The tasks after it run.
  handoff: The API returns 403.
  reason: "[Mark success](clears.md#changing-the-task-state)"

start_check:
  situation: A request is not approved, and a user marks it as skipped, or a task after it as successful.
  standard: The tasks after the marked one run if their trigger rules allow it.
  handoff: Those that need the approval fail or are skipped.
  reason: "[The start check](../operations/security.md#the-start-check)"

stays_skipped:
  situation: A task that a rejection or branch excludes is cleared, added or renamed afterwards.
  standard: It can run.
  handoff: It is skipped.
  reason: "[Changing the task state](clears.md#changing-the-task-state)"

finished_task:
  situation: On Airflow 3.1, a rejection arrives after a downstream task has finished, as `one_success` allows.
  standard: The task becomes skipped, and so do the tasks that wait for it.
  handoff: It keeps its state, as on later versions.
  reason: "[The start check](../operations/security.md#the-start-check)"

new_request:
  situation: During a run, an edit of the Dag adds or renames a request before tasks that have finished.
  standard: The tasks after those continue.
  handoff: They fail if they start before the new request is approved. Clear them afterwards.
  reason: "[The start check](../operations/security.md#the-start-check)"
