"""A Celery application with the default settings."""

# mypy: disable-error-code="import-not-found"

import os
import time
from pathlib import Path

from celery import Celery


def touch(path: str) -> None:
    """Records in a file that the job has run, so that the record does not depend on the server."""
    time.sleep(0.02)
    Path(path).touch()


app = Celery(broker=f"redis://127.0.0.1:{os.environ['BASE_PORT']}")
touch_later = app.task(touch).delay
