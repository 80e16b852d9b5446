# Features by Airflow version. The system tests provide the evidence:
# a test with @pytest.mark.proves("<name>") writes its result into features.evidence.json (make features).
versions: ["3.1", "3.2", "3.3", "3.4"]
features:
  - name: waiting
    title: Waiting for human input
    airflow:
      "3.1": in the triggerer
      "3.2": in the triggerer
      "3.3": in the scheduler
      "3.4": in the scheduler
  - name: resume
    title: Resuming after an answer
    airflow:
      "3.1": immediately on PostgreSQL, otherwise at the next poll
      "3.2": immediately on PostgreSQL, otherwise at the next poll
      "3.3": by the scheduler
      "3.4": by the scheduler
  - name: pool-slots
    title: Releasing the pool slot while waiting
    airflow:
      "3.1": unless the pool counts deferred tasks
      "3.2": unless the pool counts deferred tasks
      "3.3": always
      "3.4": always
  - name: judged-answers
    title: Validating answers, including in the Airflow UI
    airflow:
      "3.1": with the plugin
      "3.2": with the plugin
      "3.3": with the plugin
      "3.4": with the plugin
  - name: history
    title: Storing answers from earlier attempts
    airflow:
      "3.1": {absent: only the last one}
      "3.2": in Airflow
      "3.3": in Airflow
      "3.4": in Airflow
  - name: links
    title: Links with a preselected option
    airflow:
      "3.1": in the Airflow UI
      "3.2": in the Airflow UI
      "3.3": in the Airflow UI
      "3.4": in the Airflow UI
  - name: coordinators
    title: Non-Python stub tasks
    airflow:
      "3.1": {absent: Airflow has no coordinators}
      "3.2": {absent: Airflow has no coordinators}
      "3.3": "@task.stub"
      "3.4": "@task.stub"
  - name: external-runtimes
    title: Non-Python programs in a Python task
    airflow:
      "3.1": '@task.runtime'
      "3.2": '@task.runtime'
      "3.3": '@task.runtime'
      "3.4": '@task.runtime'
