# The rows of docs/reference/limits.md, by section: what is limited, the limit, and what happens beyond it.
# {module.NAME} is a constant in airflow_handoff, and {module.NAME:KiB} converts it from bytes.
# List only limits that a user can reach.

Requests and answers:
  - - "`body`"
    - "{hitl.question_parts.MAX_BODY_CHARS} characters"
    - The task fails.
  - - "`body` on MySQL"
    - "{_store.sql.MYSQL_MAX_BYTES} bytes"
    - Only Handoff's page shows all of it.
  - - Form values and corrections in one answer
    - "{hitl.question.MAX_INPUT_BYTES:KiB}"
    - The answer is invalid. A larger field of a result is read-only, and a larger list becomes a table.
  - - Comment
    - "{hitl.question_parts.MAX_COMMENT_CHARS} characters"
    - The answer is invalid.
  - - Answers that the task finds invalid
    - "{hitl.state.MAX_INVALID_ANSWERS}"
    - The task fails.
  - - Reminders of a request
    - "{hitl.policy.MAX_REMINDERS}"
    - No more are sent.
  - - Other runs that `supersede` examines
    - "{server.services.tasks.superseding.MAX_RUNS}"
    - Further requests stay open.
  - - The run's note, with `note_on_run`
    - "{_store.notes.MAX_NOTE_CHARS} characters"
    - The outcome is not appended.
  - - Delegations
    - "{hitl.delegation.MAX_PER_USER} per user, {hitl.delegation.MAX_DELEGATIONS} in all"
    - You must end one first.
  - - Requests in a bulk answer
    - "{server.pages.inbox.batch.MAX_BATCH_REQUESTS}"
    - None is answered.
  - - Requests that **Answer later** remembers
    - "{server.pages.inbox.list_query.MAX_SEEN}"
    - Earlier ones are offered again.
  - - A `once()` in another thread, after a question suspends the task
    - "{_kinds.replaying._FINISH_SECONDS} seconds"
    - It is interrupted, and runs again after the answer.

Results and tables:
  - - Result, as it is shown
    - "{hitl.question_parts.MAX_BODY_CHARS} characters"
    - >-
      Rows become a table, and large fields beside them are attached as `other-fields.json`. Any other result
      fails the task, unless it has a `body` or `edit=True`.
  - - Keys of a result
    - "{_outputs.outputs._MAX_KEYS}"
    - None is stored as its own XCom.
  - - Table, and its `before`
    - >-
      {_results.tables.table_proposal.MAX_ROWS} rows, {_results.tables.table_proposal.MAX_COLUMNS} columns,
      {hitl.files.MAX_TABLE_BYTES:MB} as JSON
    - The task fails before it asks.
  - - Differences from `before`
    - "{_results.before_fields._MAX_DIFFERENCES}, with {_results.before_fields._MAX_VALUE_CHARS} characters"
    - The rest is only in the attachment `before-fields.json`.
  - - A table's values in the inbox search
    - "{hitl.tables.search_text.MAX_CHARS} characters, keys first"
    - The rest is not found.
  - - Draft that is saved for a retry
    - >-
      {server.middleware.worker_calls._MAX_DRAFT_BYTES:KiB compressed}
      ({server.middleware.worker_calls._MAX_MYSQL_BYTES:KiB compressed} on MySQL),
      with {_results.rounds.drafts._MAX_ATTACHED_CHARS} attached characters
    - A retry generates the draft again.

Files:
  - - Attachments of a request
    - "{hitl.files.MAX_ATTACHMENTS}"
    - The task fails before it asks. An answer can have as many uploaded files.
  - - Attachments in the database
    - "{hitl.files.DATABASE_LIMITS.file_bytes:MB} each, {hitl.files.DATABASE_LIMITS.total_bytes:MB} in all"
    - The task fails before it asks.
  - - Uploads, and attachments with `[handoff] files_path`
    - "{hitl.files.OBJECT_LIMITS.file_bytes:MB} each, {hitl.files.OBJECT_LIMITS.total_bytes:MB} in all"
    - A larger upload is refused. Beyond the total, the answer is invalid. Attachments fail the task.
  - - Attachment that the audit log keeps
    - "{server.services.request_files._MAX_ARCHIVED_CHARS:KiB compressed}"
    - If it is in the database, a clear or deleting the run removes it.
  - - Attached string, with `files_path`
    - "{_request.files.uploads._MAX_SHORT_TEXT_CHARS} characters"
    - It is stored there instead of in the database.
  - - Preview of an attached text
    - >-
      {server.pages.request.attachments._MAX_TEXT_CHARS} characters and, except for `*.txt`,
      {server.pages.request.attachments._MAX_TEXT_LINES} lines
    - The approver must download the rest.
  - - Name of an uploaded file
    - "{hitl.uploads._MAX_NAME_BYTES} bytes"
    - It is shortened.
  - - A user's unsent uploads for one request
    - "{server.services.uploads.MAX_UNUSED_UPLOADS}"
    - Status 400.
  - - Concurrent transfers in each API server process
    - "{_store.read_pool.MAX_READS} reads, and {server.services.uploads._MAX_CONCURRENT_UPLOADS} uploads per user"
    - Further ones wait.
  - - The API server's wait for `files_path`
    - >-
      {_store.read_pool.DEADLINE_SECONDS} seconds to read, {server.services.object_reads._WRITE_DEADLINE_SECONDS}
      to write
    - Status 503.
  - - A task's wait until the API server can read its files
    - >-
      {_request.files.file_checks._ATTEMPTS} attempts, or {_request.files.file_checks._MAX_SLOW_SECONDS} seconds
      if the store is busy
    - The task fails before it asks.

Notifications:
  - - Body of a message
    - >-
      {notifications.builder.MAX_BODY_CHARS} characters in an email,
      {hitl.delivery.slack.MAX_TEXT_CHARS} in Slack
    - The message is shortened, and links to the page instead of having answer buttons.
  - - Teams card
    - "{notifications.teams.MAX_BYTES} bytes, at least two per character, and {notifications.teams.MAX_OPTIONS} options"
    - Its text is shortened, or it has no answer buttons.
  - - Email with the default template
    - "{notifications.smtp.MAX_BYTES} bytes"
    - Long lists are omitted, so that Gmail does not clip it.
  - - Interactive Slack message
    - >-
      {hitl.delivery.slack.MAX_OPTIONS} options of {hitl.delivery.slack.MAX_LABEL_CHARS} characters,
      {hitl.delivery.slack.MAX_FIELDS} fields, a subject of {notifications.slack.MAX_HEADER} characters
    - It links to the page instead of having answer buttons.
  - - Webhook that gets status 429 or 5xx
    - "{notifications.http.MAX_ATTEMPTS} attempts, at most {notifications.http.MAX_PAUSE_SECONDS} seconds apart"
    - The delivery has failed.

REST API and callbacks:
  - - JSON body
    - "{server.limits.MAX_BODY_BYTES:KiB}"
    - Status 413.
  - - Pause while a client sends a body
    - "{server.limits.MAX_SILENCE_SECONDS} seconds"
    - Status 408.
  - - Callback
    - "{server.services.answers.callbacks.MAX_POST_BYTES:KiB}"
    - Status 413.
  - - Nesting of form values, or of a callback with its payload
    - "{hitl.question_parts.MAX_DEPTH} levels"
    - It is invalid.
  - - Callbacks that arrive before their task
    - "{server.services.answers.callbacks.MAX_EARLY_CALLBACKS}"
    - Status 429.
  - - Progress updates of a callback
    - "{server.services.answers.callbacks.MAX_PROGRESS_UPDATES}"
    - Status 429.

Audit and traces:
  - - Values in an audit log entry
    - "{server.services.audit.snapshots.MAX_VALUES_CHARS} characters"
    - The entry is marked `truncated`, and the values go into a file.
  - - Cell of an Excel export
    - "{_workbook.sheets.MAX_CELL_CODE_UNITS} characters"
    - It is truncated, and says so.
  - - Rows of a sheet
    - "{_workbook.sheets.MAX_ROWS}"
    - A new sheet begins.
  - - Sheets of released rows
    - "{_workbook.export.MAX_TABLES}"
    - Rows with other columns are written as JSON.
  - - Events of a request's span
    - "{hitl.state.MAX_EVENTS}"
    - Later ones are dropped.

Non-Python tasks and tools:
  - - Message (`max_frame`)
    - "{wire.limits.DEFAULT_MAX_FRAME_BYTES:MiB}"
    - The attempt fails. PostgreSQL stores less than 256 MiB per XCom.
  - - Nesting of a message
    - "{wire.limits.MAX_NESTING_DEPTH} levels"
    - The program gets an error reply.
  - - Log line (`max_line`)
    - "{wire.limits.DEFAULT_MAX_LINE:MiB}"
    - It is truncated.
  - - Output that is read after a program exits
    - "{_process.host.MAX_DRAIN_SECONDS} seconds"
    - The rest is lost, with a warning.
  - - Bundle manifest
    - "{bundles.metadata.MAX_MANIFEST:MiB}"
    - The bundle is invalid.
  - - Capability manifest
    - "{capabilities.document.MAX_MANIFEST_BYTES:MiB}, {capabilities.document.MAX_MANIFEST_KEYS} keys"
    - The check fails.
  - - Other input files of the CLI
    - >-
      {_utils.textfile.MAX_DOCUMENT_CHARS:MiB}, {_utils.textfile.MAX_DEPTH} levels,
      {_utils.textfile.MAX_ALIAS_CHARS:MiB} from YAML aliases
    - The command fails.
