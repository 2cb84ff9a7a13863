"""Sentinel clients of all libraries count through one failover of `tandem local`.

If a library can read from replicas, its client first prints the role of the instance that it gets.
"""

import os
import signal
import time

import redis
from counting_test import BASE_PORT, Counting, in_background

# The Service, and the Sentinel ports of the instances behind it.
SENTINEL_PORT = BASE_PORT + 9
INSTANCE_PORTS = range(BASE_PORT + 31, BASE_PORT + 34)
# For each language, the command of its clients and their names.
PROGRAMS = {
    "go": ("bin/sentinel", ["go-redis"]),
    "node": ("node sentinel.mjs", ["ioredis"]),
    "java": ("java -cp .:lib/* SentinelClients", ["lettuce", "lettuce-replicas", "jedis"]),
}


class Failover(Counting):
    def count_with_redis_py(self, name, protocol):
        options = {"protocol": protocol, "socket_timeout": 5, "decode_responses": True}
        sentinel = redis.Sentinel([("127.0.0.1", SENTINEL_PORT)], sentinel_kwargs=options, **options)
        with sentinel.slave_for("mymaster") as replica, sentinel.master_for("mymaster") as master:
            self.note(name, replica.role()[0])
            while not self.stop.wait(0.01):
                try:
                    self.note(name, str(master.incr(name)))
                except redis.RedisError:
                    continue

    def test_no_client_loses_the_master_or_a_write(self):
        self.start_local(f"{os.environ['EXAMPLES']}/single-master.yaml", "../local")
        sentinels = [
            redis.Sentinel([("127.0.0.1", port)], socket_timeout=5) for port in (SENTINEL_PORT, *INSTANCE_PORTS)
        ]
        self.wait_until("two replicas", lambda: all(len(it.discover_slaves("mymaster")) == 2 for it in sentinels))

        names = self.start_programs(PROGRAMS, SENTINEL_PORT)
        for protocol in (2, 3):
            names.append(f"redis-py-resp{protocol}")
            in_background(self.count_with_redis_py, names[-1], protocol)

        self.wait_for_replies("replies of the first master", names, 50)
        with sentinels[0].master_for("mymaster") as master:
            os.kill(master.info("server")["process_id"], signal.SIGKILL)
        killed = time.monotonic()
        self.wait_for_replies("replies of the second master", names, 50)

        self.assertEqual(self.roles, dict.fromkeys(set(names) - {"lettuce", "jedis"}, "slave"))
        for name in names:
            print(f"{name}: no reply for {self.check_numbers(name, killed):.0f} ms")
