# SPDX-License-Identifier: GPL-2.0-or-later
"""The lab's directories, addresses and processes.

Each process has a pid file with its start time. The lab kills no other process.
"""

import contextlib
import fcntl
import json
import os
import select
import signal
import subprocess

from kmrtest import build, crash

HERE = str(build.TESTS / "lab")
# Labs with different names run side by side.
SUFFIX = "".join("-" + os.environ[name]
                 for name in ("KEMARI_LAB", "PYTEST_XDIST_WORKER")
                 if os.environ.get(name))
RUN = "/run/kemari-lab" + SUFFIX     # pid files and sockets
DATA = "/var/tmp/kemari-lab" + SUFFIX  # the nodes' disks, logs, records
PIDS = RUN + "/pids"
POWER = RUN + "/power"               # shared with the nodes
SHARED = "/run/kemari-lab/shared"    # in a node: a file system that all share
LOGS = DATA + "/logs"
RECORDS = DATA + "/records"
LINKS = {"cluster": 1, "repl": 2, "storage": 3, "guest": 4}
MAX_NODES = 9


class LabError(Exception):
    """An operation on the lab has failed. The message is for the user."""


def number_of(node):
    return int(node.removeprefix("node"))


def address(link, last):
    return f"10.77.{LINKS[link]}.{last}"


def settings():
    """Returns the running lab's cluster.Options and paths, as a dict."""
    try:
        with open(RUN + "/settings.json", encoding="utf-8") as file:
            return json.load(file)
    except FileNotFoundError:
        raise LabError("the lab is not up (lab up)") from None


def nodes():
    return [f"node{n + 1}" for n in range(settings()["nodes"])]


@contextlib.contextmanager
def node_lock(node):
    """Serializes changes of a node's power and links, across processes.

    Otherwise, healing a link could remove the relay of a node that is booting.
    """
    with open(f"{RUN}/lock-{node}", "w", encoding="utf-8") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def check_node(node):
    if node not in nodes():
        raise LabError(f"no such node: {node} (there are "
                       f"{' '.join(nodes())})")
    return node


def check_link(link):
    if link not in LINKS:
        raise LabError(f"no such link: {link} (there are {' '.join(LINKS)})")
    return link


# ---------------------------------------------------------------- processes

def start_time(pid):
    """Returns a live process's start time in clock ticks, or None."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8") as file:
            fields = file.read().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in "ZX" else int(fields[19])


def write_atomically(path, text):
    with open(path + ".new", "w", encoding="utf-8") as file:
        file.write(text)
    os.rename(path + ".new", path)


def remember(name, pid):
    started = start_time(pid)
    if started is None:
        raise LabError(f"{name} ended at once, see {LOGS}/{name}.log")
    write_atomically(f"{PIDS}/{name}", f"{pid} {started}\n")


def pid_of(name):
    """Returns the pid from a pid file if that process is alive, or None."""
    try:
        with open(f"{PIDS}/{name}", encoding="utf-8") as file:
            pid, started = map(int, file.read().split())
    except (FileNotFoundError, ValueError):
        return None
    return pid if start_time(pid) == started else None


def remembered():
    try:
        return sorted(n for n in os.listdir(PIDS) if not n.endswith(".new"))
    except FileNotFoundError:
        return []


def forget(name):
    try:
        os.unlink(f"{PIDS}/{name}")
    except FileNotFoundError:
        pass


def end(name, timeout=10.0, sig=signal.SIGKILL):
    """Kills the process of a pid file. Returns whether it has exited."""
    pid = pid_of(name)
    if pid is None:
        forget(name)
        return True
    try:
        handle = os.pidfd_open(pid)
    except ProcessLookupError:
        forget(name)
        return True
    try:
        # The pid may have been reused before pidfd_open().
        if pid_of(name) == pid:
            try:
                signal.pidfd_send_signal(handle, sig)
            except ProcessLookupError:
                pass
            if not select.select([handle], [], [], timeout)[0]:
                return False
    finally:
        os.close(handle)
    forget(name)
    return True


def start(name, argv, env=None, own_session=True):
    """Starts a process that outlives this one; its output goes to a log."""
    with open(f"{LOGS}/{name}.log", "ab") as log:
        child = subprocess.Popen(
            argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/",
            env=env, start_new_session=own_session)
    remember(name, child.pid)
    return child


def run(argv, check=True, text=None, env=None, timeout=None):
    """Runs a command with `text` as its input, and captures its output.

    Without `check`, the command may fail, but it must not crash.
    """
    done = subprocess.run(argv, input=text, capture_output=True, text=True,
                          errors="replace", env=env, timeout=timeout,
                          check=False)
    crash.check(done)
    if check and done.returncode != 0:
        raise LabError(f"{' '.join(map(str, argv[:8]))}: "
                       f"{done.stderr.strip() or done.returncode}")
    return done
