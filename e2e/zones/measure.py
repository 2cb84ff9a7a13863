#!/usr/bin/env python3
"""Measures what distance costs a standalone quorum, in a network namespace of its own. Needs root and iptables.

    measure.py PROGRAM ROUND_TRIP_MS [SERVER_OPTION]...

The client is next to the primary. An outage lasts from the fault until another voter has acknowledged a write.
"""

import contextlib
import os
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

PORTS = (7001, 7002, 7003)
# Packets of this address are not delayed.
CLIENT = "127.0.0.9"
ROUNDS = 3
TIMEOUT = 60


class Client:
    """A connection for commands whose replies are one line or one string."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT, (CLIENT, 0))
        self.replies = self.socket.makefile("rb")

    def ask(self, line: str) -> str:
        self.socket.sendall(f"{line}\r\n".encode())
        reply = self.replies.readline().decode().strip()
        if reply.startswith("$") and reply != "$-1":
            return self.replies.read(int(reply[1:]) + 2).decode()
        return reply


def ask(port: int, line: str) -> str:
    with contextlib.suppress(OSError):
        return Client(port).ask(line)
    return ""


class Group:
    """Three voters."""

    def __init__(self, command: list[str], directory: str) -> None:
        voters = " ".join(f"127.0.0.1:{port}" for port in PORTS)
        self.command = [*command, "--appendfsync", "everysec", "--sync-voters", voters]
        self.directory = Path(directory)
        self.servers: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, port: int) -> None:
        files = ["--dir", str(self.directory / str(port)), "--logfile", str(self.directory / f"{port}.log")]
        self.servers[port] = subprocess.Popen([*self.command, "--port", str(port), *files])

    def end(self, port: int) -> None:
        self.servers[port].kill()
        self.servers[port].wait()

    def primary(self) -> int:
        """Waits until all voters follow one that they could replace."""
        wanted = ("quorum_voters_in_sync:3", "quorum_elections:automatic", "quorum_change_pending:0")
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            for port in PORTS:
                if all(field in ask(port, "INFO replication") for field in wanted):
                    return port
            time.sleep(0.1)
        sys.exit("the group has no primary with all voters")

    def outage_ms(self, fault: Callable[[int], object]) -> float:
        former = self.primary()
        # The cooldown of the last election ends, and its spare connections are closed.
        time.sleep(6)
        is_over = threading.Event()

        def write(port: int) -> None:
            while not is_over.wait(0.005):
                if ask(port, "SET key 1") == "+OK":
                    is_over.set()

        begun = time.monotonic()
        fault(former)
        for port in set(PORTS) - {former}:
            threading.Thread(target=write, args=(port,), daemon=True).start()
        if not is_over.wait(TIMEOUT):
            sys.exit("no voter has taken over")
        elapsed = time.monotonic() - begun
        self.end(former)
        self.start(former)
        return 1000 * elapsed


def latency_ms(port: int, line: str) -> float:
    client = Client(port)
    times = []
    for _ in range(21):
        begun = time.monotonic()
        client.ask(line)
        times.append(1000 * (time.monotonic() - begun))
    return statistics.median(times)


def measure(group: Group) -> None:
    primary = group.primary()
    print(f"write: {latency_ms(primary, 'SET key 1'):.1f} ms")
    print(f"read: {latency_ms(primary, 'GET key'):.1f} ms")
    faults: dict[str, Callable[[int], object]] = {
        "crash": lambda port: group.servers[port].kill(),
        "hang": lambda port: group.servers[port].send_signal(signal.SIGSTOP),
        "shutdown": lambda port: group.servers[port].terminate(),
    }
    for name, fault in faults.items():
        outages = sorted(round(group.outage_ms(fault)) for _ in range(ROUNDS))
        print(f"{name}: {statistics.median(outages)} ms, of {outages}", flush=True)


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    if os.environ.get("MEASURED_BY") != str(os.getpid()):
        environment = {**os.environ, "MEASURED_BY": str(os.getpid())}
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv], environment)
    program, round_trip_ms, *options = sys.argv[1:]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with contextlib.ExitStack() as stack:
        delay = [sys.executable, str(Path(__file__).with_name("delay.py")), str(float(round_trip_ms) / 2)]
        line = stack.enter_context(subprocess.Popen([*delay, "INPUT", "!", "-s", CLIENT, "!", "-d", CLIENT]))
        stack.callback(line.terminate)
        group = Group([program, "server", *options], stack.enter_context(tempfile.TemporaryDirectory()))
        for port in PORTS:
            group.start(port)
            stack.callback(group.end, port)
        measure(group)


if __name__ == "__main__":
    main()
