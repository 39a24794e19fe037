"""The bad disk of a real node (faultfs.c): how it is set, and what a loss of power undoes."""

import errno
import os
import pathlib
import struct

RECORD = struct.Struct("=7Q")
CONTROL = struct.Struct("=4I")
WRITE, SYNC, DURABLE = 1, 2, 3
ALL = 2**32 - 1


class Disk:
    """FAULTFS_* of one node. directory: the node's data; the side files are beside it. The disk is good at first."""

    def __init__(self, library, directory):
        self.library, self.directory = library, pathlib.Path(directory).resolve()
        self.control = self.directory.with_suffix(".control")
        self.undo = self.directory.with_suffix(".undo")
        self.heal()

    def prefix(self):
        """The command in front of the node's. The sanitizers' library need not come first: this replaces none of it."""
        return ["env", f"LD_PRELOAD={self.library}", f"FAULTFS_DIR={self.directory}", f"FAULTFS_CONTROL={self.control}",
                f"FAULTFS_UNDO={self.undo}", f"ASAN_OPTIONS=verify_asan_link_order=0:{os.environ.get('ASAN_OPTIONS', '')}"]

    def heal(self):
        self.set()

    def fail(self, error=errno.EIO, count=ALL):
        """Writes and syncs fail; with ENOSPC those that need room."""
        self.set(error=error, failures=count)

    def stall(self, milliseconds=ALL):
        """Nothing becomes durable, for so long each time or until the next call of another method."""
        self.set(stall_ms=milliseconds)

    def leave(self, free_mib):
        """So much is left, says the system."""
        self.set(free_mib=free_mib)

    def set(self, error=0, failures=0, stall_ms=0, free_mib=0):
        """In place: the process has the file mapped."""
        fd = os.open(self.control, os.O_WRONLY | os.O_CREAT, 0o600)
        os.pwrite(fd, CONTROL.pack(error, failures, stall_ms, free_mib), 0)
        os.close(fd)

    def forget(self):
        """What was written is durable from here on: the process died, the machine did not."""
        self.undo.unlink(missing_ok=True)

    def lose_power(self, rnd):
        """Undoes writes that no sync covers: all, the last ones, or here and there; returns how many. Only while the node
        is dead."""
        lost, kept = self.unsynced()
        choice = rnd.random()
        if lost and choice < 0.3:
            lost = lost[rnd.randrange(len(lost)):]
        elif choice < 0.5:
            lost = [write for write in lost if rnd.random() < 0.5]
        files = {path.stat().st_ino: path for path in self.directory.rglob("*") if path.is_file()}
        for write in reversed(lost):
            if write.inode in files:
                write.undo(files[write.inode], kept)
        self.forget()
        return len(lost)

    def unsynced(self):
        """Two lists, oldest first: the writes that no sync covers, and the others."""
        raw = self.undo.read_bytes() if self.undo.exists() else b""
        at, writes, synced, durable = 0, [], {}, set()
        while at + RECORD.size <= len(raw):
            kind, seq, inode, offset, size, written, old_size = RECORD.unpack_from(raw, at)
            at += RECORD.size
            if kind == WRITE:
                if at + size > len(raw):
                    break  # killed while it noted what it would write: not written
                writes.append(Write(seq, inode, offset, written, old_size, raw[at:at + size]))
                at += size
            elif kind == SYNC:
                synced[inode] = max(seq, synced.get(inode, 0))
            else:
                durable.add(seq)
        writes.sort(key=lambda write: write.seq)
        lost = [write for write in writes if write.seq > synced.get(write.inode, 0) and write.seq not in durable]
        gone = {write.seq for write in lost}
        return lost, [write for write in writes if write.seq not in gone]


class Write:
    def __init__(self, seq, inode, offset, written, old_size, data):
        self.seq, self.inode, self.offset, self.data = seq, inode, offset, data
        self.end, self.old_size = offset + written, old_size

    def undo(self, path, kept):
        """Brings the old bytes back, but for those that a later write among `kept` has replaced for good."""
        later = [write for write in kept if write.inode == self.inode and write.seq > self.seq]
        old, size = bytearray(self.data), max([self.old_size] + [write.end for write in later])
        with open(path, "r+b") as file:
            for write in later:
                begin, end = max(write.offset, self.offset), min(write.end, self.offset + len(old))
                if begin < end:
                    file.seek(begin)
                    old[begin - self.offset:end - self.offset] = file.read(end - begin)
            file.seek(self.offset)
            file.write(old)
            if self.old_size < self.end and size < self.end:
                file.truncate(size)
