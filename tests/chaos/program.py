"""An SDK program that starts a child process, which must never outlive its task."""

import subprocess
import sys
import time

from airflow_handoff_sdk import ask_human, task


def work():
    """Leave a child behind, and stay alive long enough to be killed."""
    subprocess.Popen([sys.executable, "-S", "-c", "import time; time.sleep(7200)", __file__])
    time.sleep(4)
    return 42


task("programs", "stub")(work)
task("programs", "runtime")(work)


@task("outage", "program")
def ask():
    """Return the answer of a user."""
    return ask_human("Pay?", ["Approve", "Reject"]).choice
