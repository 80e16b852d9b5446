"""Review a public data set that pandas has read, and compare the outcome with the same edits in pandas.

The hourly temperatures of Seattle and San Francisco in 2010 are from NOAA, as packaged by vega-datasets.
"""

from __future__ import annotations

from airflow.sdk import dag, task


def readings(folder):
    """Return 17,518 rows with a category, naive times, floats, and integers with missing values."""
    import pandas as pd

    frames = [
        pd.read_csv(f"{folder}/{name}-temps.csv", parse_dates=["date"]).assign(city=name)
        for name in ("seattle", "sf")
    ]
    frame = pd.concat(frames, ignore_index=True).astype({"city": "category"})
    frame["change"] = frame.groupby("city", observed=True)["temp"].diff().round().astype("Int64")
    return frame


def crash_after_the_first_vote(context):
    """Fail when the second vote resumes the task, so that its retry must recover both with their patches."""
    ti = context["ti"]
    if ti.try_number == 1 and ti.xcom_pull(task_ids="review", key="votes"):
        raise RuntimeError("The worker has crashed.")


@dag(schedule=None)
def frames_weather():
    @task.approval(
        row_key=["city", "date"],
        edit=["temp", "change"],
        allow_exclude=True,
        required_approvals=2,
        retries=1,
        retry_delay=0,
        pre_execute=crash_after_the_first_vote,
    )
    def review(dag_run):
        """Publish the temperatures of 2010?"""
        return readings(dag_run.conf["folder"])

    @task
    def compare(released, dag_run=None):
        import pandas as pd

        expected = readings(dag_run.conf["folder"])
        expected.loc[0, ["temp", "change"]] = [38.5, -1]
        expected.loc[8760, "temp"] = None
        pd.testing.assert_frame_equal(released, expected.drop(index=[1, 8759]))
        return len(released)

    compare(review())


frames_weather()
