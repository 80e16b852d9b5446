"""The arguments of a task's call in programs of each SDK, and the note of a run."""

from __future__ import annotations

from airflow.sdk import dag, task

from airflow_handoff.compat.versions import get_airflow_version

RUNTIMES = {"python": "sdk-python", "rust": "sdk-rust", "go": "go"}


@dag(schedule=None)
def runtime_arguments():
    @task
    def region():
        return "eu"

    given = region()
    for language, runtime in RUNTIMES.items():

        @task.runtime(runtime, task_id=f"{language}_hosted")
        def hosted(region, limit, ratio=0.25): ...

        hosted(given, 3)
        if get_airflow_version() < (3, 4):  # stubs do not pass arguments
            continue

        @task.stub(task_id=language, queue=runtime)
        def stub(region, limit, ratio=0.25): ...

        stub(given, 3)

    if get_airflow_version() >= (3, 4):

        @task.stub(queue="go")
        def go_defaults(region="us", limit=7, *, ratio=0.5): ...

        go_defaults()


def noted(language):
    @dag(dag_id=f"runtime_note_{language}", schedule=None)
    def build():
        @task.stub(queue=RUNTIMES[language])
        def note(): ...

        note()

    build()


runtime_arguments()
if get_airflow_version() >= (3, 4):
    for language in RUNTIMES:
        noted(language)
