# The languages of `handoff init`. A project consists of the files in LANGUAGE/common, LANGUAGE/KIND and
# common/KIND, where KIND is `stub` or `native`. Each value in `text` replaces its @name@ in those files.
#
# coordinator: The class that runs stub tasks, and the argument that locates their bundles.
# copy_sdk:    Whether the project gets its own copy of the SDK.
python:
  coordinator: {name: PythonCoordinator, argument: bundles_root}
  copy_sdk: false
  text:
    test: pytest
    workers: |-
      The bundle has the project's modules and data files, but not the packages that it imports. Install those on the workers, and
      set `AIRFLOW_HANDOFF_PYTHON` to an interpreter that has them, here and in the coordinator's `env` or as its `python_executable`.
rust:
  coordinator: {name: ExecutableCoordinator, argument: executables_root}
  copy_sdk: true
  text:
    test: cargo test
    workers: &platform If the workers have another platform, add `--platform linux/amd64` or `--platform linux/arm64`.
go:
  coordinator: {name: GoCoordinator, argument: executables_root}
  copy_sdk: true
  text:
    test: go test
    workers: *platform
