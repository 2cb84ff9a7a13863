"""Sentinel clients of all libraries count through one failover of `tandem local`.

A client prints `NAME NUMBER` for every reply to `INCR`, and repeats a command that failed. If its library can read from
replicas, it first prints `NAME ROLE` for the instance that it gets.
"""

import contextlib
import itertools
import os
import signal
import subprocess
import threading
import time
import unittest
from collections import defaultdict

import redis

TIMEOUT = 60
BASE_PORT = int(os.environ["BASE_PORT"])
# The Service, and the Sentinel ports of the instances behind it.
SENTINEL_PORT = BASE_PORT + 9
INSTANCE_PORTS = range(BASE_PORT + 31, BASE_PORT + 34)
# For each language, the command of its clients and their names.
PROGRAMS = {
    "go": ("./sentinel-client", ["go-redis"]),
    "node": ("node sentinel.mjs", ["ioredis"]),
    "java": ("java -cp .:lib/* SentinelClients", ["lettuce", "lettuce-replicas", "jedis"]),
}


def in_background(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Failover(unittest.TestCase):
    def setUp(self):
        self.roles = {}
        self.replies = defaultdict(list)

    def start(self, command, **options):
        process = self.enterContext(subprocess.Popen(command, text=True, **options))
        self.addCleanup(process.terminate)
        return process

    def wait_until(self, what, holds):
        deadline = time.monotonic() + TIMEOUT
        while not holds():
            counts = {name: len(replies) for name, replies in self.replies.copy().items()}
            self.assertLess(time.monotonic(), deadline, f"timed out waiting for {what}: {counts}")
            time.sleep(0.05)

    def note(self, name, word):
        if word.isdigit():
            self.replies[name].append((time.monotonic(), int(word)))
        else:
            self.roles[name] = word

    def listen(self, process):
        # The end of the test closes the pipe.
        with contextlib.suppress(ValueError):
            for line in process.stdout:
                self.note(*line.split())

    def count_with_redis_py(self, name, protocol, stop):
        options = {"protocol": protocol, "socket_timeout": 5, "decode_responses": True}
        sentinel = redis.Sentinel([("127.0.0.1", SENTINEL_PORT)], sentinel_kwargs=options, **options)
        with sentinel.slave_for("mymaster") as replica, sentinel.master_for("mymaster") as master:
            self.note(name, replica.role()[0])
            while not stop.wait(0.01):
                try:
                    self.note(name, str(master.incr(name)))
                except redis.RedisError:
                    continue

    def test_no_client_loses_the_master_or_a_write(self):
        local = [os.environ["TANDEM"], "local", os.environ["MANIFEST"], "--timeout-factor", "3"]
        self.start([*local, "--dir", "../local", "--base-port", str(BASE_PORT)], stdout=subprocess.DEVNULL)
        sentinels = [
            redis.Sentinel([("127.0.0.1", port)], socket_timeout=5) for port in (SENTINEL_PORT, *INSTANCE_PORTS)
        ]
        self.wait_until("two replicas", lambda: all(len(it.discover_slaves("mymaster")) == 2 for it in sentinels))

        names, stop = [], threading.Event()
        self.addCleanup(stop.set)
        for protocol in (2, 3):
            names.append(f"redis-py-resp{protocol}")
            in_background(self.count_with_redis_py, names[-1], protocol, stop)
        for language in PROGRAMS.keys() & os.environ["LANGUAGES"].split():
            command, its_names = PROGRAMS[language]
            names += its_names
            client = self.start([*command.split(), str(SENTINEL_PORT)], cwd=f"../{language}", stdout=subprocess.PIPE)
            in_background(self.listen, client)

        def wait_for_replies(what):
            wanted = {name: len(self.replies[name]) + 50 for name in names}
            self.wait_until(what, lambda: all(len(self.replies[name]) >= wanted[name] for name in names))

        wait_for_replies("replies of the first master")
        with sentinels[0].master_for("mymaster") as master:
            os.kill(master.info("server")["process_id"], signal.SIGKILL)
        killed = time.monotonic()
        wait_for_replies("replies of the second master")

        self.assertEqual(self.roles, dict.fromkeys(set(names) - {"lettuce", "jedis"}, "slave"))
        for name in names:
            pairs = list(itertools.pairwise(self.replies[name].copy()))
            self.assertEqual([(a, b) for (_, a), (_, b) in pairs if b <= a], [], f"{name} got a number twice")
            outage = max(later - earlier for (earlier, _), (later, _) in pairs if later > killed)
            print(f"{name}: no reply for {outage * 1000:.0f} ms")
