"""Code that runs in the API server. An answer passes through these steps:

1. ``api/``, ``pages/`` or ``slack/`` receives it.
2. ``services/request.py`` loads the request and its status.
3. ``services/users/access.py`` authorizes the user, and ``services/answers/validation.py`` checks the answer.
4. ``services/answers/answer.py`` coordinates this, delays an early answer, stores it and resumes the task.
5. ``services/audit/`` and ``services/telemetry.py`` record it.

``services/lists/`` lists requests, and ``services/users/`` also delegates and reassigns them.
``middleware/`` wraps Airflow's own endpoints.
"""
