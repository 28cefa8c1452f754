"""Finds a place for temporary files that only this user can read."""

import tempfile


def private_directory() -> str:
    try:
        return tempfile.mkdtemp(prefix="lastmile-")
    except OSError:
        # A container with a read-only root file system can still write here.
        return tempfile.mkdtemp(prefix="lastmile-", dir="/dev/shm")
