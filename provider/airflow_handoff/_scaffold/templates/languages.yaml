# The languages of `handoff init`. A project consists of the files in LANGUAGE/common, LANGUAGE/KIND and
# common/KIND, where KIND is `stub` or `native`. Each value in `text` replaces its @name@ in those files.
#
# coordinator: The class that runs stub tasks, and the argument and path that locate them.
# copy_sdk:    Whether the project gets its own copy of the SDK.
python:
  coordinator: {name: PythonCoordinator, argument: module, path: tasks.py}
  copy_sdk: false
  text:
    test: pytest
    commands: |-
      export PYTHONPATH=$(python -c 'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')
      handoff run --task @project@.double --xcom 'values=[1, 2, 3]' --pass-env PYTHONPATH -- python -m airflow_handoff_sdk.run tasks.py
    pack: ""
    build: |-
      export PYTHONPATH=$(python -c 'from airflow_handoff.sdk_path import python_sdk_path as p; print(p())')
      mkdir -p dags
      python -m airflow_handoff_sdk.pack main.py -o dags/@project@
rust:
  coordinator: {name: ExecutableCoordinator, argument: executables_root, path: bundles}
  copy_sdk: true
  text:
    test: cargo test
    commands: |-
      cargo build
      handoff run --task @project@.double --xcom 'values=[1, 2, 3]' -- target/debug/@project@
    pack: |2-
       Then pack the program into a bundle:

      ```shell
      cargo build --release
      target/release/@project@ --airflow-metadata > @project@.yaml
      handoff bundle pack target/release/@project@ --metadata @project@.yaml --force -o bundles/@project@
      ```
    build: |-
      cargo build --release
      target/release/@project@ --airflow-metadata > @project@.yaml
      handoff bundle pack target/release/@project@ --metadata @project@.yaml --source src/main.rs --force -o dags/@project@
go:
  coordinator: {name: GoCoordinator, argument: executables_root, path: bundles}
  copy_sdk: true
  text:
    test: go test
    commands: |-
      CGO_ENABLED=0 go build -o @project@ .
      handoff run --task @project@.double --xcom 'values=[1, 2, 3]' -- ./@project@
    pack: |2-
       Then pack the program into a bundle:

      ```shell
      ./@project@ --airflow-metadata > @project@.yaml
      handoff bundle pack ./@project@ --metadata @project@.yaml --force -o bundles/@project@
      ```
    build: |-
      CGO_ENABLED=0 go build -o @project@ .
      ./@project@ --airflow-metadata > @project@.yaml
      handoff bundle pack ./@project@ --metadata @project@.yaml --source main.go --force -o dags/@project@
