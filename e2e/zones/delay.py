#!/usr/bin/env python3
"""Delays packets in the current network namespace, also those that open or refuse a connection. Needs root.

    delay.py MILLISECONDS CHAIN [MATCH]...

It adds a rule with these matches to a chain of iptables, and removes it on SIGTERM. Unlike `tc netem`, which many
kernels lack, this needs only the queue of netfilter.
"""

import collections
import select
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator

QUEUE = 7
# From linux/netlink.h and linux/netfilter/nfnetlink_queue.h.
NETLINK_NETFILTER = 12
PACKET, VERDICT, CONFIG = 0x300, 0x301, 0x302
ATTRIBUTE_PACKET, ATTRIBUTE_VERDICT = 1, 2
CONFIG_COMMAND, CONFIG_PARAMETERS, CONFIG_LENGTH = 1, 2, 3
BIND, COPY_METADATA, ACCEPT = 1, 1, 1


def message(kind: int, attribute: int, value: bytes) -> bytes:
    padded = value + bytes(-len(value) % 4)
    body = struct.pack(">BBH", 0, 0, QUEUE) + struct.pack("=HH", 4 + len(value), attribute) + padded
    return struct.pack("=IHHII", 16 + len(body), kind, 1, 0, 0) + body


def packet_ids(received: bytes) -> Iterator[int]:
    while received:
        length, kind = struct.unpack_from("=IH", received)
        if kind == PACKET:
            # The header of the packet is the first attribute.
            _, attribute = struct.unpack_from("=HH", received, 20)
            assert attribute == ATTRIBUTE_PACKET
            yield struct.unpack_from(">I", received, 24)[0]
        received = received[(length + 3) & ~3 :]


def open_queue() -> socket.socket:
    queue = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    queue.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
    queue.send(message(CONFIG, CONFIG_COMMAND, struct.pack(">BxH", BIND, 0)))
    queue.send(message(CONFIG, CONFIG_PARAMETERS, struct.pack(">IB", 0, COPY_METADATA)))
    queue.send(message(CONFIG, CONFIG_LENGTH, struct.pack(">I", 65536)))
    return queue


def hold_packets(queue: socket.socket, seconds: float) -> None:
    held: collections.deque[tuple[float, int]] = collections.deque()
    while True:
        timeout = max(0.0, held[0][0] - time.monotonic()) if held else None
        if select.select([queue], [], [], timeout)[0]:
            due = time.monotonic() + seconds
            held.extend((due, packet) for packet in packet_ids(queue.recv(65536)))
        while held and held[0][0] <= time.monotonic():
            queue.send(message(VERDICT, ATTRIBUTE_VERDICT, struct.pack(">II", ACCEPT, held.popleft()[1])))


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    milliseconds, *matches = sys.argv[1:]
    rule = [*matches, "-j", "NFQUEUE", "--queue-num", str(QUEUE)]
    queue = open_queue()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    subprocess.run(["iptables", "-I", *rule], check=True)
    try:
        hold_packets(queue, float(milliseconds) / 1000)
    finally:
        subprocess.run(["iptables", "-D", *rule], check=True)


if __name__ == "__main__":
    main()
