# Hooks for `make lint`, prek and pre-commit. Type checking is slower and runs separately in `make types`.
repos:
  - repo: local
    hooks:
      - id: style
        name: style
        entry: .venv-latest/bin/ruff check --force-exclude
        language: system
        types: [python]
      - id: format
        name: format
        entry: .venv-latest/bin/ruff format --check --force-exclude
        language: system
        types: [python]
      - id: imports
        name: import directions
        entry: .venv-latest/bin/lint-imports --no-cache
        language: system
        files: ^(provider/|pyproject\.toml)
        pass_filenames: false
      - id: seams
        name: Airflow's private paths and versions in compat only
        entry: .venv-latest/bin/python scripts/check_seams.py
        language: system
        files: ^(provider/|scripts/check_seams)
        pass_filenames: false
      - id: cycles
        name: import cycles
        entry: .venv-latest/bin/python scripts/check_cycles.py
        language: system
        files: ^(provider/|scripts/check_cycles)
        pass_filenames: false
      - id: news
        name: newsfragments
        entry: .venv-latest/bin/towncrier build --draft --version next
        language: system
        files: ^newsfragments/
        pass_filenames: false
      - id: messages
        name: generated docs and SDK types (scripts/generate.py)
        entry: .venv-latest/bin/python scripts/generate.py --check
        language: system
        files: ^(provider|sdks|docs|scripts|example_dags)/
        pass_filenames: false
      - id: handoff-capabilities
        name: capability manifests
        entry: .venv-latest/bin/handoff-capabilities
        language: system
        pass_filenames: false
      - id: handoff-matrix
        name: compatibility matrix
        entry: .venv-latest/bin/handoff-matrix
        language: system
        always_run: true
        pass_filenames: false
