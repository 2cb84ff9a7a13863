"""The clients of all libraries count through failovers, and while a cluster grows and shrinks.

Each language has a program that takes a mode (`rw`, `sentinel` or `cluster`) and addresses. For each of its libraries,
and each letter in `TAGS` in turn, it reads and increments the counter `MODE/LIBRARY:{TAG}`, repeats that after an
error, and prints `COUNTER NUMBER`. A Sentinel client that can ask for a replica first prints `LIBRARY ROLE`.
In a fourth mode, `defaults`, each library is given only the addresses of the Sentinels and the name of the master.
"""

import contextlib
import itertools
import json
import os
import re
import signal
import socket
import subprocess
import tempfile
import threading
import time
import unittest
from collections import defaultdict
from pathlib import Path

import jobs
import lock
import redis

# Generous, because a Java program can take a minute to start on a busy machine.
TIMEOUT = 180
# Most clients need under ten seconds, but one that asks the silent Sentinel again waits for another timeout each time.
OUTAGE_SECONDS_MAX = 30
HOST = "127.0.0.1"
# The Service `-rw`, in a cluster that of the first shard.
BASE_PORT = int(os.environ["BASE_PORT"])
INSTANCE_PORTS = range(BASE_PORT + 11, BASE_PORT + 14)
SENTINEL_OFFSET = 20
# One hash tag for each of the six partitions.
TAGS = "0123bd"
# For each language, its program and the names of its clients.
PROGRAMS = {
    "python": ("python3 count.py", ["redis-py-resp2", "redis-py-resp3"]),
    "go": ("bin/count", ["go-redis", "rueidis"]),
    "node": ("node count.mjs", ["ioredis", "node-redis"]),
    "java": ("java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp .:lib/* Count", ["jedis", "lettuce", "redisson"]),
}
REPLICA_READERS = {"redis-py-resp2", "redis-py-resp3", "go-redis", "ioredis", "lettuce-replicas"}
# A restart of the silent primary would close its connections, and so help the clients.
GROUP = "{replicas: 2, sync: {mode: Quorum}, storage: {size: 1Gi}, failover: {restartHungMs: 600000}}"
MANIFEST = "apiVersion: tandem.dev/v1alpha1\nkind: %s\nmetadata: {name: demo}\nspec: %s\n"
SINGLE = MANIFEST % ("SingleMaster", GROUP)
IMPATIENT = MANIFEST % ("SingleMaster", "{config: {quorum-timeout: '1000'}, " + GROUP[1:])
SHARDED = MANIFEST % ("ShardedCluster", "{shards: %d, partitions: 6, template: {singleMaster: " + GROUP + "}}")


def in_background(work, *arguments):
    """Runs work on a pipe or socket until that is closed."""

    def run():
        with contextlib.suppress(ValueError, OSError):
            work(*arguments)

    threading.Thread(target=run, daemon=True).start()


def connect(port, host=HOST):
    return redis.Redis(host, port, socket_timeout=5, retry=None)


def info(port, section):
    with connect(port) as instance:
        return instance.info(section)


def has_lost_majority(port):
    with connect(port) as instance:
        return json.loads(instance.execute_command("TANDEM STATUS"))["quorum"]["leader"]["has_lost_majority"]


def relay(listener):
    """Forwards connections to `-rw`, but hides it from the client when `tandem local` closes one after a switch.

    A Kubernetes Service too leaves old connections open, and they stay silent if their node is lost.
    """

    def copy(source, target):
        while data := source.recv(65536):
            with contextlib.suppress(OSError):
                target.sendall(data)

    def serve(client):
        with client, socket.create_connection((HOST, BASE_PORT)) as server:
            in_background(copy, server, client)
            copy(client, server)
            server.shutdown(socket.SHUT_RDWR)

    while True:
        in_background(serve, listener.accept()[0])


class Deployment(unittest.TestCase):
    """Runs the servers and the clients, and records their replies."""

    def setUp(self):
        self.directory = Path(tempfile.mkdtemp(dir=".."))
        self.manifest = self.directory / "manifest.yaml"
        self.clients = []
        self.roles = {}
        self.replies = defaultdict(list)

    def start(self, log, command, **options):
        output = self.enterContext((self.directory / f"{log}.log").open("w"))
        options = {"stdout": output, "stderr": output, **options}
        process = self.enterContext(subprocess.Popen(command, text=True, **options))
        self.addCleanup(process.terminate)
        return process

    def start_local(self, manifest):
        self.manifest.write_text(manifest)
        options = ["--timeout-factor", "3", "--dir", self.directory / "data", "--base-port", str(BASE_PORT)]
        self.start("local", [os.environ["TANDEM"], "local", self.manifest, *options])

    def start_relay(self):
        listener = self.enterContext(socket.create_server((HOST, 0)))
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)
        in_background(relay, listener)
        return listener.getsockname()[1]

    def start_clients(self, mode, ports):
        for language in os.environ["LANGUAGES"].split():
            program, names = PROGRAMS[language]
            if (mode, language) == ("sentinel", "java"):
                names = [*names, "lettuce-replicas"]
            if (mode, language) == ("defaults", "python"):
                names = ["redis-py"]
            self.clients += [f"{mode}/{name}" for name in names]
            command = [*program.split(), mode, *(f"{HOST}:{port}" for port in ports)]
            options = {"cwd": f"../{language}", "env": {**os.environ, "TAGS": TAGS}, "stdout": subprocess.PIPE}
            in_background(self.listen, self.start(f"{mode}-{language}", command, **options))

    def listen(self, process):
        for line in process.stdout:
            if reply := re.fullmatch(r"(\S+):\{(.)\} (\d+)\n", line):
                self.replies[reply[1]].append((time.monotonic(), reply[2], int(reply[3])))
            elif role := re.fullmatch(r"(\S+) (master|slave)\n", line):
                self.roles[role[1]] = role[2]

    def logs(self):
        logs = sorted(self.directory.glob("*.log"))
        return "".join(f"\n--- {log.name}\n{log.read_text()[-2000:]}" for log in logs)

    def wait_until(self, what, holds):
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            with contextlib.suppress(redis.RedisError):
                if holds():
                    return
            time.sleep(0.1)
        self.fail(f"timed out waiting for {what}{self.logs()}")

    def wait_for_clients(self):
        """Returns the seconds until each client has incremented all its counters twice. Fails if a write is lost."""
        begun, seconds = time.monotonic(), {}
        waiting = {client: len(self.replies[client]) + 2 * len(TAGS) for client in self.clients}

        def all_work():
            for client, count in waiting.copy().items():
                if len(self.replies[client]) >= count:
                    seconds[client] = round(self.replies[client][count - 1][0] - begun, 1)
                    del waiting[client]
            return not waiting

        # The view shrinks, so a failure names only the clients that are stuck.
        self.wait_until(waiting.keys(), all_work)
        for client, tag in itertools.product(self.clients, TAGS):
            numbers = [number for _, its_tag, number in self.replies[client].copy() if its_tag == tag]
            self.assertEqual(numbers, sorted(set(numbers)), f"{client} has lost an acknowledged write")
        return seconds

    def wait_for_group(self):
        self.wait_until("three voters", lambda: info(BASE_PORT, "replication").get("quorum_voters_in_sync") == 3)

    @contextlib.contextmanager
    def frozen(self, ports):
        processes = [info(port, "server")["process_id"] for port in ports]
        try:
            for process in processes:
                os.kill(process, signal.SIGSTOP)
            yield
        finally:
            for process in processes:
                os.kill(process, signal.SIGCONT)

    def check_outages(self, fault):
        seconds = self.wait_for_clients()
        print(f"\nseconds until the clients work after a {fault} primary: {seconds}", flush=True)
        with self.subTest(fault):
            late = {client: outage for client, outage in seconds.items() if outage > OUTAGE_SECONDS_MAX}
            self.assertEqual(late, {}, self.logs())

    def fail_over_twice(self, wait_for_repair):
        self.wait_for_clients()
        wait_for_repair()
        with self.frozen([BASE_PORT]):
            self.check_outages("silent")
        wait_for_repair()
        self.wait_for_clients()
        os.kill(info(BASE_PORT, "server")["process_id"], signal.SIGKILL)
        self.check_outages("killed")


class SingleMaster(Deployment):
    def start_group(self, manifest):
        self.start_local(manifest)
        self.wait_for_group()

    def instance_ports(self):
        """Returns the client ports, beginning with that of the primary."""
        primary = info(BASE_PORT, "server")["tcp_port"]
        return sorted(INSTANCE_PORTS, key=lambda port: port != primary)

    def test_clients_of_rw_and_sentinel_follow_failovers(self):
        self.start_group(SINGLE)
        # The primary comes first, so that a library that uses only one Sentinel loses it.
        ports = [port + SENTINEL_OFFSET for port in self.instance_ports()]
        sentinels = [redis.Sentinel([(HOST, port)], socket_timeout=5) for port in ports]

        def wait_for_repair():
            self.wait_for_group()
            self.wait_until("two replicas", lambda: all(len(it.discover_slaves("mymaster")) == 2 for it in sentinels))

        wait_for_repair()
        self.start_clients("rw", [self.start_relay()])
        self.start_clients("sentinel", ports)
        self.fail_over_twice(wait_for_repair)
        self.assertEqual(self.roles, {name: "slave" for name in REPLICA_READERS if f"sentinel/{name}" in self.clients})

    def test_celery_keeps_working_through_faults(self):
        self.start_group(SINGLE)
        worker = self.start("celery", ["python3", "-m", "celery", "--app", "jobs", "worker", "--concurrency", "2"])

        def enqueue(count):
            files = [Path(tempfile.mkdtemp(dir=self.directory), "done") for _ in range(count)]
            for file in files:
                jobs.touch_later(str(file))
            return files

        def wait_for_jobs(files):
            self.wait_until("the jobs", lambda: worker.poll() is not None or all(file.exists() for file in files))
            self.assertIsNone(worker.poll(), self.logs())

        def wait_for_successor(old):
            others = [port for port in INSTANCE_PORTS if port != old]
            self.wait_until("a failover", lambda: any(info(port, "replication")["role"] == "master" for port in others))

        def check_recovery():
            self.wait_for_group()
            wait_for_jobs(enqueue(1))

        check_recovery()
        # Without a failover, no job is lost, not even one that is being fetched.
        backlog = enqueue(200)
        primary, *replicas = self.instance_ports()
        with self.frozen(replicas):
            self.wait_until("the loss of the majority", lambda: has_lost_majority(primary))
        wait_for_jobs(backlog)

        primary = self.instance_ports()[0]
        with self.frozen([primary]):
            wait_for_successor(primary)
        check_recovery()

        primary = self.instance_ports()[0]
        with connect(primary) as instance:
            instance.execute_command("DEBUG CUT-LINKS", 600_000)
            wait_for_successor(primary)
            instance.execute_command("DEBUG CUT-LINKS", 1)
        check_recovery()

        primary = self.instance_ports()[0]
        killed = info(primary, "server")["process_id"]
        os.kill(killed, signal.SIGKILL)
        # The voters may elect the same instance, if it restarts before they have chosen another.
        self.wait_until("a new primary", lambda: info(BASE_PORT, "server")["process_id"] != killed)
        check_recovery()

    def test_lock_is_acquired_after_an_uncertain_attempt(self):
        self.start_group(IMPATIENT)
        client = self.enterContext(redis.Redis(HOST, BASE_PORT, socket_timeout=TIMEOUT, retry=None))
        send, errors = client.execute_command, []

        def send_without_majority(*command):
            client.execute_command = send
            try:
                with self.frozen(self.instance_ports()[1:]):
                    return send(*command)
            except redis.RedisError as error:
                errors.append(str(error).split()[0])
                raise

        def acquire_is_uncertain():
            """On a busy machine, the request can overtake the signals, or come so late that it is refused."""
            self.wait_for_group()
            lock.release(client, "lock", "first")
            client.execute_command = send_without_majority
            self.assertTrue(lock.acquire(client, "lock", "first", 600_000))
            return "UNCERTAIN" in errors

        self.wait_until("an uncertain attempt", acquire_is_uncertain)
        lock.release(client, "lock", "second")
        self.assertFalse(lock.acquire(client, "lock", "second", 600_000))
        lock.release(client, "lock", "first")
        self.assertTrue(lock.acquire(client, "lock", "second", 600_000))


class StandaloneQuorum(Deployment):
    """The three command lines of docs/standalone/quorum.md, and clients with their default settings."""

    def start_server(self, port, log):
        voters = " ".join(f"{HOST}:{voter}" for voter in INSTANCE_PORTS)
        ports = ["--port", str(port), "--sentinel-port", str(port + SENTINEL_OFFSET)]
        command = [os.environ["TANDEM"], "server", *ports, "--dir", f"d{port}", "--sync-voters", voters]
        return self.start(f"{log}-{port}", command, cwd=self.directory)

    def named_primary(self, port):
        """Returns the port of the primary according to the Sentinel of this instance, or None."""
        with connect(port + SENTINEL_OFFSET) as sentinel:
            address = sentinel.execute_command("SENTINEL", "get-master-addr-by-name", "mymaster")
        return address and int(address[1])

    def wait_for_successor(self, old):
        others = [port for port in INSTANCE_PORTS if port != old]
        self.wait_until("a successor", lambda: all(self.named_primary(port) in others for port in others))

    def wait_for_repair(self):
        """Returns the port of the primary, once it has both replicas and all clients work."""

        def is_listed(port):
            with connect(port + SENTINEL_OFFSET) as sentinel:
                return sum(not replica["is_sdown"] for replica in sentinel.sentinel_slaves("mymaster")) == 2

        def is_whole():
            voters = [info(port, "replication").get("quorum_voters_in_sync") for port in INSTANCE_PORTS]
            return 3 in voters and all(is_listed(port) for port in INSTANCE_PORTS)

        self.wait_until("three voters", is_whole)
        self.wait_for_clients()
        return self.named_primary(INSTANCE_PORTS[0])

    def test_default_clients_follow_a_kill_a_hang_and_a_switchover(self):
        servers = {port: self.start_server(port, "server") for port in INSTANCE_PORTS}
        self.wait_for_repair()
        # The first voter is the primary, so a library that uses only the first Sentinel loses it.
        self.start_clients("defaults", [port + SENTINEL_OFFSET for port in INSTANCE_PORTS])

        primary = self.wait_for_repair()
        servers[primary].kill()
        self.check_outages("killed")
        self.start_server(primary, "restarted")

        primary = self.wait_for_repair()
        # A client without a timeout can follow only when the old primary resumes.
        with self.frozen([primary]):
            self.wait_for_successor(primary)
        self.check_outages("hung and resumed")

        primary = self.wait_for_repair()
        with connect(primary + SENTINEL_OFFSET) as sentinel:
            sentinel.execute_command("SENTINEL", "FAILOVER", "mymaster")
        self.wait_for_successor(primary)
        self.check_outages("demoted")
        self.wait_for_repair()


def tool(program, *arguments):
    return [program, "-h", HOST, "-p", str(BASE_PORT), *arguments]


def cluster_nodes(port=BASE_PORT, host=HOST):
    with connect(port, host) as node:
        return node.execute_command("CLUSTER NODES")


def count_masters(nodes):
    """Returns the number of shards with slots."""
    return sum(bool(node["slots"]) for node in nodes.values())


def has_shards(count):
    """Whether all nodes list the same healthy nodes: exactly this number of shards, with slots and two replicas."""
    nodes = cluster_nodes()
    views = [cluster_nodes(int(port), host) for host, port in (address.split(":") for address in nodes)]
    is_healthy = all(view.keys() == nodes.keys() and all(it["connected"] for it in view.values()) for view in views)
    return is_healthy and len(nodes) == 3 * count and count_masters(nodes) == count


def count_sets():
    """Returns the number of `SET` commands that the first shard has run. Only the benchmark sends them."""
    return info(BASE_PORT, "commandstats").get("cmdstat_set", {"calls": 0})["calls"]


class ShardedCluster(Deployment):
    """`redis-cli -c` and `redis-benchmark --cluster` join the libraries after the failovers.

    The first has no timeout, and reconnects only to the node that it has lost. With Redis Cluster too, the second exits
    when a connection closes, and when a master that had no slots at its start receives some.
    """

    def start_redis_cli(self):
        """Feeds the commands to one process. A script adds the key to each reply, to tell it from other output."""
        process = self.start("redis-cli", tool("redis-cli", "-c"), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        script = "return KEYS[1] .. ' ' .. redis.call('INCR', KEYS[1])"

        def feed():
            for tag in itertools.cycle(TAGS):
                os.write(process.stdin.fileno(), f'EVAL "{script}" 1 cluster/redis-cli:{{{tag}}}\n'.encode())
                time.sleep(0.05)

        self.clients.append("cluster/redis-cli")
        in_background(feed)
        in_background(self.listen, process)

    def wait_for_shards(self, count):
        self.wait_until(f"{count} shards", lambda: has_shards(count))
        self.wait_for_group()

    def wait_for_sets(self):
        before = count_sets()
        self.wait_until("requests of the benchmark", lambda: count_sets() > before + 10)

    def start_benchmark(self, masters):
        """Starts a benchmark with one connection for each master, which runs until it fails or is ended."""
        options = ["--cluster", "--csv", "-c", str(masters), "-n", "100000000", "SET", "benchmark{tag}", "1"]
        process = self.start("benchmark", tool("redis-benchmark", *options))
        self.wait_for_sets()
        return process

    def benchmark_output(self):
        return (self.directory / "benchmark.log").read_text()

    def grow(self):
        benchmark = self.start_benchmark(2)
        self.manifest.write_text(SHARDED % 3)
        self.wait_for_shards(3)
        # Redis 7 uses only the first slot of each master, which may not have moved.
        if benchmark.poll() is not None:
            self.assertIn("could not find node with ID", self.benchmark_output())
        benchmark.terminate()

    def shrink(self):
        benchmark = self.start_benchmark(3)
        self.manifest.write_text(SHARDED % 2)
        # The emptied shard stays for ten seconds.
        self.wait_until("an emptied shard", lambda: count_masters(cluster_nodes()) == 2)
        self.wait_until("a redirection of the benchmark", lambda: "configuration changed" in self.benchmark_output())
        self.wait_for_sets()
        self.assertIsNone(benchmark.poll(), self.benchmark_output()[-1000:])
        benchmark.terminate()
        self.wait_for_shards(2)

    def test_cluster_clients_follow_failovers_and_moves(self):
        self.start_local(SHARDED % 2)
        self.wait_for_shards(2)
        self.start_clients("cluster", [self.start_relay()])
        self.fail_over_twice(lambda: self.wait_for_shards(2))

        self.wait_for_shards(2)
        self.start_redis_cli()
        for resize in (self.grow, self.shrink):
            self.wait_for_clients()
            resize()
        self.wait_for_clients()

        with redis.RedisCluster(HOST, BASE_PORT, decode_responses=True) as cluster:
            keys = {f"{client}:{{{tag}}}" for client in self.clients for tag in TAGS}
            self.assertEqual(set(cluster.scan_iter(match="cluster/*")), keys)
        command = tool("redis-benchmark", "--cluster", "-t", "set,get", "-n", "2000", "-c", "4", "-r", "1000", "--csv")
        report = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True).stdout
        self.assertRegex(report, r'(?s)2 master nodes.*"SET".*"GET"')


class Manual(unittest.TestCase):
    def test_every_snippet_is_part_of_a_tested_program(self):
        def unindented(text):
            return "".join(f"\n{line.strip()}" for line in text.splitlines()) + "\n"

        patterns = ("python/*.py", "go/count/*.go", "node/count.mjs", "java/*.java")
        sources = [unindented(path.read_text()) for pattern in patterns for path in Path("..").glob(pattern)]
        snippets = Path(os.environ["PAGE"]).read_text().split("```")[1::2]
        self.assertGreater(len(snippets), 8)
        for snippet in snippets:
            code = unindented(snippet.partition("\n")[2])
            self.assertTrue(any(code in source for source in sources), f"no program contains this snippet:{code}")
