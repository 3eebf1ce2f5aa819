# SPDX-License-Identifier: GPL-2.0-or-later
"""The lab's power distribution unit (PDU), a process outside the nodes.

fence_lab and the tests send it one line per command, and get one line back.
"""

import os
import signal
import socket
import socketserver
import subprocess
import threading
import time

from kmrtest.lab import base, net, vm
from kmrtest.lab.base import DATA, POWER, RECORDS, LabError
from kmrtest.wait import Timeout, wait_for

SOCKET = POWER + "/socket"


class PDU:
    """Switches the nodes. Commands for one node run one at a time."""

    def __init__(self):
        self.log_lock = threading.Lock()
        self.vanished = set()  # their fence devices have no power either

    def log(self, text):
        with self.log_lock, open(RECORDS + "/power.log", "a",
                                 encoding="utf-8") as file:
            file.write(f"{time.monotonic_ns() // 1000} {text}\n")

    def off(self, node):
        """Cuts the power, and returns when all processes of the node are dead.

        Process 1 of a PID namespace exits after all the others.
        """
        if base.pid_of(node) is None:
            return
        self.log(f"{node} off")
        if not base.end(node):
            raise LabError(f"{node}: does not die")
        net.unplug_node(node)
        self.log(f"{node} is off")

    def on(self, node):
        if base.pid_of(node):
            return
        self.log(f"{node} on")
        if vm.is_vm(node):
            net.plug_vm(node)
            vm.start(node, environment(node), net.namespace("switch"),
                     net.port_name)
            for link in base.LINKS:
                if net.is_cut(node, link):
                    wait_for(f"the monitor of {node}",
                             lambda: os.path.exists(vm.qmp_path(node)), 20)
                    vm.set_carrier(node, link, False)
            return
        report = f"{base.RUN}/{node}.pid"
        if os.path.exists(report):
            os.unlink(report)
        directory = f"{DATA}/nodes/{node}"
        os.makedirs(directory, exist_ok=True)
        with open(f"{base.LOGS}/{node}.log", "ab") as log:
            child = subprocess.Popen(
                ["unshare", "--mount", "--uts", "--ipc", "--net", "--pid",
                 "--fork", "--kill-child", "--propagation", "private",
                 "/bin/bash", base.HERE + "/node/init", node],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/",
                env=environment(node), start_new_session=True)
        threading.Thread(target=child.wait, daemon=True).start()
        wait_for(f"{node}: pid 1", lambda: os.path.exists(report), 20, 0.01)
        with open(report, encoding="utf-8") as file:
            base.remember(node, int(file.read()))
        net.plug_node(node)
        with open(f"{POWER}/{node}.go", "w", encoding="utf-8"):
            pass

    def do(self, line):
        words = line.split()
        if words == ["list"]:
            return " ".join(base.nodes())
        if len(words) != 2 or words[1] not in base.nodes():
            raise LabError(f"unknown command: {line.strip()}")
        action, node = words
        with base.node_lock(node):
            if action == "unreachable":  # only its fence device
                self.vanished.add(node)
            elif action == "vanish":
                # Else the kernel would close the node's connections for it.
                net.silence(node)
                self.vanished.add(node)
            elif action == "on":
                self.vanished.discard(node)
            elif node in self.vanished:
                self.log(f"{node} {action} failed")
                raise LabError(f"the fence device of {node} does not answer")
            if action == "status":
                return "on" if base.pid_of(node) else "off"
            if action == "reboot" and base.pid_of(node):
                open(f"{POWER}/{node}.reset", "w").close()  # See node/init.
            if action in ("off", "reboot", "vanish"):
                self.off(node)
            if action == "on":
                self.on(node)
            self.log(f"{node} {action} confirmed")
        if action == "reboot":
            # Fencing is confirmed once the node is off. It boots afterwards.
            threading.Thread(target=self.later_on, args=(node,)).start()
        return "done"

    def later_on(self, node):
        with base.node_lock(node):
            try:
                self.on(node)
            except (LabError, Timeout, OSError) as error:
                self.log(f"{node} on: failed: {error}")
                self.off(node)  # A half-started node could never boot.


def environment(node):
    chosen = base.settings()
    return {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:"
                    "/sbin:/bin",
            "HOME": "/root", "LC_ALL": "C.UTF-8", "TERM": "linux",
            **dict(chosen["environment"]),
            "LAB_HERE": base.HERE, "LAB_RUN": base.RUN, "LAB_DATA": DATA,
            "LAB_NODE": node, "LAB_NUMBER": str(base.number_of(node)),
            "LAB_NODES": str(chosen["nodes"]),
            "LAB_BOOT_TOGETHER": "" if chosen["vm_nodes"] else "yes",
            "LAB_TOKEN": str(chosen["token_ms"]),
            "LAB_TOKEN_ROTATIONS": str(chosen["token_rotations"]),
            "LAB_TWO_LINKS": "yes" if chosen["two_links"] else "",
            "LAB_TUNED_TCP": "yes" if chosen["tuned_tcp"] else "",
            "LAB_MCED": "kemari-mced" if chosen["mced"] else "",
            "LAB_VOTE_ONLY": chosen["vote_only"],
            "LAB_QDEVICE": chosen["qdevice"],
            "LAB_QDEVICE_NSSDB": chosen["qdevice_nssdb"],
            # In a namespace node, SBD would reset this machine.
            "LAB_SBD": chosen["sbd"] if vm.is_vm(node) else "",
            "LAB_SETTINGS": chosen["settings"],
            "LAB_KERNEL": chosen.get("kernel", ""),
            "LAB_STAGE": chosen["stage"], "LAB_QEMU": chosen["qemu"],
            "LAB_GUEST": chosen["guest"], "LAB_SHARE": chosen["share"]}


def storage_server():
    # With several threads, nbdkit 1.32 may abort when a client is killed.
    return ["nbdkit", "-f", "-i", base.address("storage", 100), "-p", "10809",
            "--threads=1", DATA + "/bin/kmrdisk.so", f"dir={DATA}/disks",
            f"log={RECORDS}/storage.log", "size=64M"]


def start_storage():
    """Starts nbdkit, which exits with the thread that has started it."""
    os.makedirs(DATA + "/disks")
    base.start("nbdkit", net.namespace("storage") + storage_server())
    # a socket that listens: state 0A, port 10809 = 2A39
    pid = base.pid_of("storage")

    def listens():
        with open(f"/proc/{pid}/net/tcp", encoding="utf-8") as file:
            return any(":2A39" in line and " 0A " in line for line in file)
    wait_for("the storage server", listens, 20)


def exec_prefix(node):
    """Returns the words that run a command in a node."""
    pid = base.pid_of(node)
    if pid is None:
        raise LabError(f"{node} is off")
    if vm.is_vm(node):
        return vm.exec_prefix(node)
    return ["nsenter", "-t", str(pid), "-m", "-u", "-i", "-n", "-p", "-r",
            "-w"]


def exec_environment(node):
    """Returns the environment for a command in a node."""
    env = {key: value for key, value in environment(node).items()
           if not key.startswith("LAB_")}
    env["TERM"] = os.environ.get("TERM", "linux")
    return env


class Handler(socketserver.StreamRequestHandler):
    timeout = 10

    def handle(self):
        line = self.rfile.readline(200).decode(errors="replace")
        try:
            answer = self.server.pdu.do(line)
        except (LabError, Timeout, OSError) as error:
            answer = f"error: {error}"
        self.wfile.write((answer + "\n").encode())


class Server(socketserver.ThreadingUnixStreamServer):
    daemon_threads = True
    request_queue_size = 32


class OuterServer(socketserver.ThreadingTCPServer):
    """Serves the fence agents of VM nodes over TCP."""
    daemon_threads = True

    def __init__(self, listener, handler):
        super().__init__(listener.getsockname(), handler,
                         bind_and_activate=False)
        self.socket.close()
        self.socket = listener


def serve():
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    outer = OuterServer(vm.pdu_socket(), Handler) \
        if base.settings()["vm_nodes"] else None
    start_storage()
    with Server(SOCKET, Handler) as server:
        server.pdu = PDU()
        if outer:
            outer.pdu = server.pdu
            threading.Thread(target=outer.serve_forever,
                             daemon=True).start()
        server.serve_forever()


def is_open():
    """Returns whether the PDU accepts connections."""
    with socket.socket(socket.AF_UNIX) as conn:
        return conn.connect_ex(SOCKET) == 0


def command(text):
    """Sends a command to the PDU. Returns its answer or raises LabError."""
    with socket.socket(socket.AF_UNIX) as conn:
        conn.settimeout(30)
        try:
            conn.connect(SOCKET)
            conn.sendall((text + "\n").encode())
            answer = conn.makefile().readline().strip()
        except OSError as error:
            raise LabError(f"the PDU does not answer: {error}") \
                from None
    if not answer or answer.startswith("error"):
        raise LabError(answer or "the PDU hung up")
    return answer
