"""Cluster clients of all libraries count through a failover of a shard, and while the cluster grows and shrinks.

Each client has the counters `NAME:0` to `NAME:15`, which it increments in turn and then reads from a replica if its
library can do that.
"""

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
ERRORS = (redis.RedisError, redis.exceptions.RedisClusterException)


def run(program, *arguments):
    command = [program, "-h", "127.0.0.1", "-p", str(BASE_PORT), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True).stdout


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


class Resharding(Counting):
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
        for key in keys[:4]:
            least = self.replies[key][-1][1]
            self.assertGreaterEqual(int(run("redis-cli", "-c", "GET", key)), least)

    def test_no_client_loses_its_shard_or_a_write(self):
        manifest = Path("../sharded.yaml")
        manifest.write_text(MANIFEST % 2)
        self.start_local(manifest, "../sharded")
        self.wait_until("two shards", lambda: has_shards(2))

        names = self.start_programs(PROGRAMS, BASE_PORT)
        for protocol in (2, 3):
            names.append(f"redis-py-resp{protocol}")
            in_background(self.count_with_redis_py, names[-1], protocol)
        keys = [f"{name}:{number}" for name in names for number in range(COUNTERS)]
        self.wait_for_replies("the first replies", keys, 3)

        begun = time.monotonic()
        with redis.Redis("127.0.0.1", BASE_PORT) as first:
            os.kill(first.info("server")["process_id"], signal.SIGKILL)
        self.wait_for_replies("replies after the failover", keys, 3)
        for count in (3, 2):
            manifest.write_text(MANIFEST % count)
            self.wait_until(f"{count} shards", lambda count=count: has_shards(count))
            self.wait_for_replies(f"replies of {count} shards", keys, 3)

        self.check_whole_cluster(keys)
        report = run("redis-benchmark", "--cluster", "-t", "set,get", "-n", "2000", "-c", "4", "-r", "1000", "--csv")
        self.assertRegex(report, r'(?s)2 master nodes.*"SET".*"GET"')
        for name in names:
            outage = max(self.check_numbers(f"{name}:{number}", begun) for number in range(COUNTERS))
            print(f"{name}: no reply for a counter for {outage:.0f} ms")
