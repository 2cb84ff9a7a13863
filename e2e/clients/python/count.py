"""Counts with redis-py, in both versions of the protocol. See failover_test.py."""

# mypy: disable-error-code="import-not-found"

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.cluster import LoadBalancingStrategy
from redis.retry import Retry


def connect(mode: str, nodes: list[tuple[str, int]], **options: Any) -> Any:
    options |= {"socket_connect_timeout": 2, "socket_timeout": 2, "retry": Retry(NoBackoff(), 0)}
    if mode == "sentinel":
        return redis.Sentinel(nodes, sentinel_kwargs=options, **options).master_for("mymaster")
    if mode == "cluster":
        options["load_balancing_strategy"] = LoadBalancingStrategy.RANDOM_REPLICA  # Optional: read from replicas.
        return redis.RedisCluster(*nodes[0], **options)
    return redis.Redis(*nodes[0], **options)


def retry(name: str, work: Callable[[], Any]) -> Any:
    while True:
        try:
            return work()
        except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
            print(time.strftime("%X"), name, repr(error), file=sys.stderr)
            time.sleep(0.05)


def report(name: str, word: object) -> None:
    """Writes a line in one piece, because two threads share the output."""
    os.write(sys.stdout.fileno(), f"{name} {word}\n".encode())


def count(mode: str, nodes: list[tuple[str, int]], protocol: int) -> None:
    name = f"redis-py-resp{protocol}"
    if mode == "sentinel":
        with redis.Sentinel(nodes, protocol=protocol, decode_responses=True).slave_for("mymaster") as replica:
            report(name, retry(name, replica.role)[0])
    count_with(mode, name, retry(name, lambda: connect(mode, nodes, protocol=protocol)))


def count_with(mode: str, name: str, client: Any) -> None:
    def turn(key: str) -> Any:
        client.get(key)
        return client.incr(key)

    for key in itertools.cycle(f"{mode}/{name}:{{{tag}}}" for tag in os.environ["TAGS"]):
        report(key, retry(name, partial(turn, key)))
        time.sleep(0.05)


if __name__ == "__main__":
    given = [(host, int(port)) for host, port in (address.split(":") for address in sys.argv[2:])]
    if sys.argv[1] == "defaults":
        count_with("defaults", "redis-py", redis.Sentinel(given).master_for("mymaster"))
    else:
        for version in (2, 3):
            threading.Thread(target=count, args=(sys.argv[1], given, version)).start()
