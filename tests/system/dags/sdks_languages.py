"""A task in each language that has a system test of its own, as Go has ``test_sdk_go.py``."""

from pathlib import Path

from airflow.sdk import dag, task

for _test in Path(__file__).parents[1].glob("programs/test_sdk_*.py"):
    _language = _test.stem.removeprefix("test_sdk_")

    @dag(f"sdks_{_language}", schedule=None)
    def doubling():
        @task
        def numbers():
            return [1, 2, 3]

        @task.stub(queue=_language)  # noqa: B023  # called at once
        def double(): ...

        numbers() >> double()

    doubling()
