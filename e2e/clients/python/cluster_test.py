"""Cluster clients of all libraries count through a failover of a shard, and while the cluster grows and shrinks.

Each client has the counters `NAME:0` to `NAME:15`, which it increments in turn and then reads from a replica if its
library can do that. `redis-cli -c` only increments them.

`redis-benchmark --cluster` runs during the moves. With Redis Cluster too, it exits when a connection closes, as in a
failover, and when a master that had no slots at its start receives some.
"""

import contextlib
import itertools
import os
import signal
import subprocess
import time
from pathlib import Path

import redis
from counting_test import BASE_PORT, TIMEOUT, Counting, in_background

COUNTERS = 16
# For each language, the command of its clients and their names.
PROGRAMS = {
    "go": ("bin/cluster", ["go-redis"]),
    "node": ("node cluster.mjs", ["ioredis"]),
    "java": ("java -cp .:lib/* ClusterClients", ["lettuce", "jedis"]),
}
MANIFEST = """
apiVersion: tandem.dev/v1alpha1
kind: ShardedCluster
metadata: {name: sc}
spec:
  shards: %d
  partitions: 6
  template:
    singleMaster: {replicas: 2, sync: {mode: Quorum}, storage: {size: 1Gi}}
"""
BENCHMARK_LOG = Path("../benchmark.log")
ERRORS = (redis.RedisError, redis.exceptions.RedisClusterException)


def tool(program, *arguments):
    return [program, "-h", "127.0.0.1", "-p", str(BASE_PORT), *arguments]


def run(program, *arguments):
    command = tool(program, *arguments)
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True).stdout


def until_closed(work):
    """Runs work on a pipe, which the end of the test closes."""
    with contextlib.suppress(ValueError, BrokenPipeError):
        work()


def has_shards(count):
    """Whether the first shard lists exactly this number of shards, all with slots and replicas that answer."""
    try:
        with redis.Redis("127.0.0.1", BASE_PORT, socket_timeout=5, retry=None) as first:
            nodes = first.execute_command("CLUSTER NODES")
        for address in nodes:
            with redis.Redis.from_url(f"redis://{address}", socket_timeout=5) as node:
                node.dbsize()
    except ERRORS:
        return False
    return len(nodes) == 2 * count and sum(bool(node["slots"]) for node in nodes.values()) == count


def count_masters():
    """Returns the number of shards with slots."""
    with redis.Redis("127.0.0.1", BASE_PORT, socket_timeout=5) as first:
        return sum(bool(node["slots"]) for node in first.execute_command("CLUSTER NODES").values())


def count_sets():
    """Returns the number of `SET` commands that the first shard has run. Only the benchmark sends them."""
    with redis.Redis("127.0.0.1", BASE_PORT, socket_timeout=5) as first:
        return first.info("commandstats").get("cmdstat_set", {"calls": 0})["calls"]


class Resharding(Counting):
    def start_redis_cli(self, name):
        """Feeds the commands to one process. A script adds the key to each reply, to tell it from other output."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = self.start(tool("redis-cli", "-c"), **pipes)
        script = "return KEYS[1] .. ' ' .. redis.call('INCR', KEYS[1])"

        def feed():
            for key in itertools.cycle(f"{name}:{number}" for number in range(COUNTERS)):
                if self.stop.wait(0.02):
                    return
                os.write(process.stdin.fileno(), f'EVAL "{script}" 1 {key}\n'.encode())

        def listen():
            for line in process.stdout:
                if line.startswith(f"{name}:"):
                    self.note(*line.split())

        in_background(until_closed, feed)
        in_background(until_closed, listen)

    def wait_for_sets(self):
        before = count_sets()
        self.wait_until("requests of the benchmark", lambda: count_sets() > before + 10)

    def start_benchmark(self, masters):
        """Starts a benchmark with one connection for each master, which runs until it fails or is ended."""
        options = ["--cluster", "--csv", "-c", str(masters), "-n", "100000000", "SET", "benchmark{tag}", "1"]
        with BENCHMARK_LOG.open("w") as log:
            process = self.start(tool("redis-benchmark", *options), stdout=log, stderr=log)
        self.wait_for_sets()
        return process

    def end_benchmark(self, process):
        """Returns whether the benchmark was still running, and its output."""
        process.terminate()
        return process.wait() == -signal.SIGTERM, BENCHMARK_LOG.read_text()

    def grow(self, manifest):
        benchmark = self.start_benchmark(2)
        manifest.write_text(MANIFEST % 3)
        self.wait_until("3 shards", lambda: has_shards(3))
        # Redis 7 uses only the first slot of each master, which may not have moved.
        was_running, output = self.end_benchmark(benchmark)
        self.assertTrue(was_running or "could not find node with ID" in output, output)

    def shrink(self, manifest):
        benchmark = self.start_benchmark(3)
        manifest.write_text(MANIFEST % 2)
        # The emptied shard stays for ten seconds.
        self.wait_until("an emptied shard", lambda: count_masters() == 2)
        self.wait_until("a redirection of the benchmark", lambda: "configuration changed" in BENCHMARK_LOG.read_text())
        self.wait_for_sets()
        was_running, output = self.end_benchmark(benchmark)
        self.assertTrue(was_running, output[-1000:])
        self.wait_until("2 shards", lambda: has_shards(2))

    def count_with_redis_py(self, name, protocol):
        strategy = redis.cluster.LoadBalancingStrategy.RANDOM_REPLICA
        options = {"protocol": protocol, "socket_timeout": 5, "load_balancing_strategy": strategy}
        with redis.RedisCluster("127.0.0.1", BASE_PORT, **options) as cluster:
            for key in itertools.cycle(f"{name}:{number}" for number in range(COUNTERS)):
                if self.stop.wait(0.01):
                    return
                try:
                    number = cluster.incr(key)
                    cluster.get(key)
                except ERRORS:
                    continue
                self.note(key, str(number))

    def check_whole_cluster(self, keys):
        with redis.RedisCluster("127.0.0.1", BASE_PORT, decode_responses=True) as cluster:
            self.assertEqual(set(cluster.scan_iter(match="*:*")), set(keys))

    def test_no_client_loses_its_shard_or_a_write(self):
        manifest = Path("../sharded.yaml")
        manifest.write_text(MANIFEST % 2)
        self.start_local(manifest, "../sharded")
        self.wait_until("two shards", lambda: has_shards(2))

        names = self.start_programs(PROGRAMS, BASE_PORT)
        for protocol in (2, 3):
            names.append(f"redis-py-resp{protocol}")
            in_background(self.count_with_redis_py, names[-1], protocol)
        names.append("redis-cli")
        self.start_redis_cli(names[-1])
        keys = [f"{name}:{number}" for name in names for number in range(COUNTERS)]
        self.wait_for_replies("the first replies", keys, 3)

        begun = time.monotonic()
        with redis.Redis("127.0.0.1", BASE_PORT) as first:
            os.kill(first.info("server")["process_id"], signal.SIGKILL)
        self.wait_for_replies("replies after the failover", keys, 3)
        for resize in (self.grow, self.shrink):
            resize(manifest)
            self.wait_for_replies(f"replies after {resize.__name__}", keys, 3)

        self.check_whole_cluster(keys)
        report = run("redis-benchmark", "--cluster", "-t", "set,get", "-n", "2000", "-c", "4", "-r", "1000", "--csv")
        self.assertRegex(report, r'(?s)2 master nodes.*"SET".*"GET"')
        for name in names:
            outage = max(self.check_numbers(f"{name}:{number}", begun) for number in range(COUNTERS))
            print(f"{name}: no reply for a counter for {outage:.0f} ms")
