"""Code that runs in the API server. An answer passes through these steps:

1. ``api.py``, ``pages/``, ``callbacks.py`` or ``airflow/guard.py`` receives it.
2. ``request.py`` loads the request and its status.
3. ``judgement.py`` validates the answer, and ``respondents.py`` consults the auth manager.
4. ``answer.py`` coordinates these steps, delays an early answer, stores it and resumes the task.
5. ``audit.py`` and ``telemetry.py`` record it.

``requests.py``, ``inbox.py`` and ``runs.py`` list requests, and ``delegations.py`` changes their assignees.
``airflow/`` contains the middleware around Airflow's endpoints.
"""
