"""The frame of the tests in which the clients of all libraries count, against `tandem local`.

A client prints `NAME NUMBER` for every reply to `INCR NAME`, and repeats a command that failed. It can also print
`NAME ROLE` for an instance that it has reached.
"""

import contextlib
import itertools
import os
import subprocess
import threading
import time
import unittest
from collections import defaultdict

TIMEOUT = 60
BASE_PORT = int(os.environ["BASE_PORT"])


def in_background(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Counting(unittest.TestCase):
    def setUp(self):
        self.roles = {}
        self.replies = defaultdict(list)
        self.stop = threading.Event()
        self.addCleanup(self.stop.set)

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

    def start_local(self, manifest, directory):
        local = [os.environ["TANDEM"], "local", manifest, "--timeout-factor", "3"]
        self.start([*local, "--dir", directory, "--base-port", str(BASE_PORT)], stdout=subprocess.DEVNULL)

    def start_programs(self, programs, port):
        """Starts the clients of the chosen languages, and returns their names."""
        names = []
        for language in programs.keys() & os.environ["LANGUAGES"].split():
            command, its_names = programs[language]
            names += its_names
            client = self.start([*command.split(), str(port)], cwd=f"../{language}", stdout=subprocess.PIPE)
            in_background(self.listen, client)
        return names

    def wait_for_replies(self, what, names, count):
        wanted = {name: len(self.replies[name]) + count for name in names}
        self.wait_until(what, lambda: all(len(self.replies[name]) >= wanted[name] for name in names))

    def check_numbers(self, name, since):
        """Fails if a counter has lost a write. Returns the longest time without a reply, in milliseconds."""
        pairs = list(itertools.pairwise(self.replies[name].copy()))
        self.assertEqual([(a, b) for (_, a), (_, b) in pairs if b <= a], [], f"{name} got a number twice")
        return 1000 * max(later - earlier for (earlier, _), (later, _) in pairs if later > since)
