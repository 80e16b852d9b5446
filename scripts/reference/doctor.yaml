# The rows of docs/reference/doctor.md: the codes of the doctor's warnings and errors.

- codes: [misspelt-class, misspelt-keyword, wrong-value]
  problem: >-
    An entry in `[sdk] coordinators` or `[handoff] runtimes` is invalid.

- codes: [unknown-coordinator, misspelt-queue]
  problem: >-
    A queue maps to an undefined coordinator, or a stub task's queue is not mapped.

- codes: [no-program]
  problem: >-
    No program implements a stub task or its Dag.

- codes: [xcom-backend, state-backend]
  problem: >-
    A custom XCom or state store backend is configured, but a stub task uses a coordinator that is not
    Handoff's, which bypasses it.

- codes: [unheeded]
  problem: >-
    A stub task has an argument that Airflow ignores, such as a callback.

- codes: [queues-unread]
  problem: >-
    Task queues could not be read from the metadata database.

- codes: [not-json]
  problem: >-
    A setting is not a JSON object.

- codes: [not-packed]
  problem: >-
    A bundle directory has a program that is not a bundle.

- codes: [root-and-dag-bundle, no-root, no-bundles, no-module]
  problem: >-
    The location of the programs is ambiguous, missing or empty.

- codes: [root-too-large]
  problem: >-
    A bundle root has more than 100,000 entries, which are scanned whenever a task starts.

- codes: [bundle-rejected, bundle-edited, bundle-duplicate]
  problem: >-
    A bundle is invalid, was modified after packing, or implements the same Dag as another.

- codes: [schema-skew]
  problem: >-
    A bundle uses a schema that this Airflow version does not support.

- codes: [no-interpreter]
  problem: >-
    `java`, `node` or `python` is missing or unresponsive.

- codes: [slow-start, dies-at-start, not-launched]
  problem: >-
    A program did not connect in time, exited early or could not be started.

- codes: [environment]
  problem: >-
    `pass_env` exposes Airflow's secrets.

- codes: [stock-coordinator]
  problem: >-
    One of Airflow's built-in coordinators is configured. It ignores `execution_timeout` and passes all secrets
    to the program.

- codes: [airflow-incompatible]
  problem: >-
    Airflow lacks a name or endpoint that Handoff [requires](../operations/airflow-changes.md), or the guards or
    cluster policies do not work on a sample Dag with this version.

- codes: [guard-off]
  problem: >-
    A [guard](../operations/security.md#turning-off-the-guards) is disabled, or the execution API runs without the plugin.

- codes: [start-check-unknown]
  problem: >-
    The execution API did not respond, or a login proxy did, so it may not run the start check.

- codes: [unreviewed-route]
  problem: >-
    Airflow has a state-changing endpoint that Handoff does not know, and may not guard.

- codes: [start-unchecked]
  problem: >-
    The start check failed in this API server process, so it started only the tasks of Dags without approvals.
    Only the health endpoint reports it.

- codes: [untested-version]
  problem: >-
    Airflow is newer than the versions that Handoff was tested with. The API server also logs this when it
    starts, and non-Python tasks need [`untested_airflow`](settings.md).

- codes: [unreadable-variable]
  problem: >-
    The link revocations or delegations cannot be decrypted or parsed.

- codes: [variable-in-backend]
  problem: >-
    A secrets backend or the environment has `handoff_delegations`, `handoff_ended_links` or
    `handoff_first_logins`. Keep them only in the metadata database, because such a copy is ignored or becomes
    outdated.

- codes: [policy-not-applied]
  problem: >-
    A cluster policy is installed where the doctor runs, but [does not apply](../operations/cluster-policies.md#approvals-in-other-languages)
    to this approval of a native Dag.

- codes: [ambiguous-parser]
  problem: >-
    Several coordinators could parse the native Dags in a Dag bundle.

- codes: [left-behind]
  problem: >-
    Processes were orphaned because both their task and its watchdog were killed. Check for this after a worker
    restarts.

- codes: [nobody-left, nobody-told]
  problem: >-
    None of a request's assignees can log in, or none of its notifications was delivered.

- codes: [registration-role]
  problem: >-
    Every new user gets a FAB role that may mark approvals as successful.

- codes: [audit-log-short]
  problem: >-
    The audit log starts later than an open run with a request, so a retry can lose votes.

- codes: [feature-broken]
  problem: >-
    Masking a value, building a notification, or a query of the inbox, History or the export fails with the
    installed packages.

- codes: [provider-broken]
  problem: >-
    The SMTP, Slack or Apprise provider is installed, but cannot be imported.

- codes: [files-path]
  problem: >-
    [`[handoff] files_path`](../operations/object-storage.md) is invalid, an object cannot be written and read
    there, or the API server cannot read what a worker writes. For [uploads](../hitl/files.md), API servers also
    write and delete, so run the doctor there too.

- codes: [not-checked]
  problem: >-
    The doctor cannot read the metadata database here, and lists the checks that did not run.

- codes: [inbox-hidden]
  problem: >-
    A FAB role can answer requests but cannot see the inbox menu item.

- codes: [no-plugin, version-limit, base-url, short-key, setting]
  problem: >-
    The plugin, the Airflow version or a setting limits what the API server can do.
