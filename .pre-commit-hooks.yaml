# For prek and pre-commit. The hooks install only Handoff's base dependencies, not Airflow.
- id: handoff-capabilities
  name: Validate SDK capability manifests
  description: Checks capabilities.yaml files and reports each error with its line number and a fix.
  entry: handoff-capabilities --every-commit
  language: python
  # The configuration can name any file, and a deleted file is never passed, so the hook selects the SDKs.
  always_run: true
  # Such a file name would be read as an option.
  exclude: ^-
  require_serial: true
- id: handoff-matrix
  name: Update the SDK compatibility matrix
  description: Rewrites the tables between the markers; fails if anything changed.
  entry: handoff-matrix
  language: python
  # Always run, to catch manual edits to the tables as well.
  always_run: true
  pass_filenames: false
  require_serial: true
