"""A real client in a process of its own that prints a line for whatever it is told."""

import queue
import subprocess
import threading

import rig


class Follower:
    """Use it in a `with` statement; it has printed "ready" by then. The program ends with its standard input."""

    def __init__(self, command):
        self.process = subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.lines = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            self.lines.put(line.rstrip("\n"))
        self.lines.put(None)

    def until(self, last, limit_s=60):
        """The lines before this one."""
        seen = []
        while True:
            try:
                line = self.lines.get(timeout=limit_s)
            except queue.Empty:
                line = None
            rig.check(line is not None, f"it never said {last!r}, but {seen}")
            if line == last:
                return seen
            seen.append(line)

    def __enter__(self):
        try:
            self.until("ready")
        except rig.Failure:
            self.__exit__()
            raise
        return self

    def __exit__(self, *rest):
        self.process.kill()
        self.process.wait()
