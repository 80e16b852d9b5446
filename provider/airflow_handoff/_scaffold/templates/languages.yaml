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
    run: |-
      export PYTHONPATH=$(python -c 'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')
      handoff run --pass-env PYTHONPATH
    workers: The bundle has one source file, so the modules that it imports must be installed on the workers.
rust:
  coordinator: {name: ExecutableCoordinator, argument: executables_root}
  copy_sdk: true
  text:
    test: cargo test
    run: handoff run
    workers: &platform If the workers have another platform, add `--platform linux/amd64` or `--platform linux/arm64`.
go:
  coordinator: {name: GoCoordinator, argument: executables_root}
  copy_sdk: true
  text:
    test: go test
    run: handoff run
    workers: *platform
