"""Hold, show, correct and release the result of ``@task.approval``. Operators use ``held.HeldResult``."""
