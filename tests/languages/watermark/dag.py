"""The Dags of ``main.go``."""

from airflow.sdk import DAG, Asset, task

ORDERS = Asset("orders")

with DAG("watermark", default_args={"inlets": [ORDERS]}):

    @task
    def write(asset_state_store):
        """Store the first watermark."""
        asset_state_store[ORDERS].set("mark", {"last_id": 4100})

    @task.stub(queue="go")
    def stub():
        """Advance it under a coordinator."""

    @task.runtime("go")
    def hosted():
        """Advance it in a Python task."""

    @task
    def read(asset_state_store):
        """Return it."""
        return asset_state_store[ORDERS].get("mark")["last_id"]

    write() >> stub() >> hosted() >> read()

with DAG("unmappable"):

    @task.stub(queue="go")
    def rows():
        """Return too many items."""

    @task.stub(queue="go")
    def text():
        """Return a string."""

    @task
    def load(item):
        """Never run."""

    load.expand(item=rows())
    load.expand(item=text())
