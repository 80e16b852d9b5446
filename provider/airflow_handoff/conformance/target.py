"""The tasks that an SDK's target program implements, in the Dag ``conformance``."""

from __future__ import annotations

from collections.abc import Mapping

from airflow_handoff.conformance import probe

#: The behavior of each task. If a target omits one, its cases fail, unless they are optional.
TASKS: Mapping[str, str] = {
    "succeed": "Returns nothing.",
    "fail": "Fails with the message `broken on purpose`, using the language's usual mechanism: an exception, an error or a panic.",
    "fail_for_good": "Fails without retries, even if it has retries left.",
    "skip": "Skips itself.",
    "retry_later": "Requests a retry after 90 seconds, with the reason `busy`.",
    "retry_policy": "Fails with the value of the variable `error` as its message. Its retry policy retries `later` after 5 seconds, fails `never` without retries, and leaves other errors to Airflow.",
    "defer": "Defers to the trigger `example.Trigger` with the arguments {moment: 1}, a timeout of 5 seconds and the resume arguments {kept: [1, 2]}. When it resumes, it returns [kept, event].",
    "reschedule": "Reschedules itself by 60 seconds the first time. After that, it returns [try number, reschedule count].",
    "ask": "Requests human input with the subject `Publish?`, the options `yes` and `no`, the body `The report is ready.` and a field `reason` with the value `none`. Returns the chosen option.",
    "ask_typed": "Requests human input with the subject `Pay?` and the fields `decimal` (the decimal 1.50), `date` (the date 2027-01-15) and `timedelta` (90 seconds). Returns the answer's fields, with Python's types in Airflow's serialized form.",
    "identity": "Returns [dag id, task id, run id, try number, map index].",
    "previous_instance": "Requests the instance of this task in the previous Dag run, and returns nothing.",
    "xcom_roundtrip": "Reads the XCom of the task `upstream`, writes it under the key `copy`, and returns it. If there is none, it returns nothing.",
    "xcom_key": "Reads the XCom of the task `upstream` with the key `part` and returns it.",
    "xcom_instance": "Reads the XCom of instance 2 of the mapped task `mapped` and returns it.",
    "return_list": "Returns [1, 2, 3].",
    "return_number": "Returns 5.",
    "variable_roundtrip": "Reads the variable `source`, writes its value to `target`, reads `target`, deletes `source`, and returns what it read last.",
    "variable_default": "Reads the variable `missing`. If it does not exist, it returns `none`.",
    "variable_get": "Reads the variable `source` and returns it.",
    "variable_two": "Reads the variables `first` and `second`, one after the other, and returns [first, second].",
    "parallel": "Reads the variables `v0` to `v3` at the same time, from four threads, and returns their values in this order.",
    "connection": "Reads the connection `db` and returns [type, host, login, password, port, schema].",
    "connection_missing": "Reads the connection `missing`. If it does not exist, it returns `none`.",
    "task_store": "Reads `cursor` from the task's state store (default 0); increments it; writes and deletes `gone`; returns the new value of `cursor`.",
    "task_store_get": "Reads `cursor` from the task's state store and returns it. If it is missing, it returns `none`.",
    "task_store_clear": "Clears the task's state store.",
    "asset_store": "Reads `mark` from the state store of the asset `report` (default 0); increments it; writes and deletes `gone`; returns the new value of `mark`.",
    "asset_store_get": "Reads `mark` from the state store of the asset `report` and returns it. If it is missing, it returns `none`.",
    "asset_store_clear": "Clears the state store of the asset `report`.",
    "asset_emit": "Emits an event of the asset `report` with the extra {rows: 3}.",
    "asset_read": "Reads the events of the asset `report` and returns the list of the `rows` in their extras.",
    "log_levels": "Writes one record at each of debug, info, warning, error and, if the language has it, critical to the logger `conformance.levels`; the text is the name of the level.",
    "log_fields": "Writes the record `fields` at info to the logger `conformance.fields`, with the fields rows=3 and who=`Grüße`.",
    "log_text": "Writes the record `Grüße, 世界 \N{ROCKET}` and then the record `two` + newline + `lines`, both at info, to the logger `conformance.text`.",
    "log_order": "Writes the records `record 0` to `record 499` at info to the logger `conformance.order`.",
    "log_long": "Writes one record at info to the logger `conformance.long`: 200000 times the letter `x`.",
    "log_output": "Prints `to stdout` to the standard output and `to stderr` to the standard error.",
    "sleep": "Reads the variable `ready`, and then sleeps for 60 seconds.",
    "arguments": "Takes the arguments `name` (string), `count` (integer) and `ratio` (number, default 0.5), and returns [name, count, ratio].",
    "clean_up": "Reads the variable `ready` and waits for cancellation. Then it logs `cleaned up` at info and returns `partial`.",
    "typed_values": "Reads the XCom of the task `upstream` into a record and returns the record, with Python's types in Airflow's serialized form. Its fields are optional: `datetime` (returned in its zone, or in UTC), `date`, `timedelta`, `decimal`, `uuid`, `integers` (list of signed 64-bit integers), `unsigned` (64 bits), `string`, and `order`, a record of `amount` (integer), `price` (decimal) and `due` (date).",
    probe.PROBE_TASK: probe.DESCRIPTION,
}
#: The two Dags of a target whose SDK supports native Dags.
DAGS = """\
`conformance_dag` runs daily from 2026-01-01, has the tag `kit` and the param `limit`, 3. Its tasks:

- `extract` returns the list from 1 to `limit`. It has two retries and the pool `kit`.
- `scale` is mapped over that list as `row`, takes the argument `factor` = 2, and returns their product.
- `total` takes the results of `scale` as `rows` and returns their sum.
- `choose` runs after `total` and branches to `large` if the total is above 5, otherwise to `small`. Both return nothing.
- `close`, in the group `end`, runs after `large`, returns nothing and updates the asset `report`.

`conformance_assets` is scheduled on the asset `report`. Its task `read` returns [5, 6, 7]. `pair` is mapped over
`letter` in [a, b] and `number` in the result of `read`. It sets its map index label to both, as in `a5`, and returns
[letter, number].

Optionally, if the environment variable `CONFORMANCE_DAG` is set, the program defines a third Dag with that ID. Its
approval task `approve` has the options `Approve` and `Reject`. It is followed by `route`, which branches to `b` out of
the empty tasks `a`, `b` and `c`.

If the SDK lacks mapping, branching, groups, assets or approvals, keep these Dags, their dependencies and their task IDs,
such as `end.close`, but use plain tasks and no asset schedule. A plain `scale` takes `factor`, optionally after the
list, and returns [2, 4, 6]. The SDK may choose other names for arguments.
"""
