"""The lock in docs/develop/libraries.md."""

# mypy: disable-error-code="import-not-found"

import time
from typing import Any

import redis
from redis.exceptions import MasterDownError, TryAgainError

ACQUIRE = """
local owner = redis.call('GET', KEYS[1])
if owner and owner ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return 1
"""


def repeat(client: Any, *command: object) -> Any:
    """Sends a command until its outcome is known. The command must be safe to run twice."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            return client.execute_command(*command)
        except (redis.ConnectionError, redis.TimeoutError, MasterDownError, TryAgainError):
            pass
        except redis.ResponseError as error:
            if not str(error).startswith(("UNCERTAIN", "NOREPLICAS")):
                raise
        time.sleep(0.1)
    raise TimeoutError("the outcome of the command is still unknown")


def acquire(client: Any, key: str, token: str, ttl_ms: int) -> bool:
    return bool(repeat(client, "EVAL", ACQUIRE, 1, key, token, ttl_ms))


def release(client: Any, key: str, token: str) -> None:
    repeat(client, "DELEX", key, "IFEQ", token)
