# SPDX-License-Identifier: GPL-2.0-or-later
"""Observes the cluster on the hosts."""

import json
import time
from xml.etree import ElementTree

from kmrtest import wait
from kmrtest.hosts import machines, ssh
from kmrtest.lab import base
from kmrtest.plugin.failures import copy_logs


def timeout():
    """Returns the seconds that any step may take."""
    return 600 if machines.are_containers() else 1500


def log(text):
    print(time.strftime("%T"), text, flush=True)


def once(name, function, *arguments):
    """Returns the result of a step, which kept or saved hosts do not repeat."""
    def results():
        path = machines.STEPS
        return json.loads(path.read_text()) if path.exists() else {}

    if name not in results():
        log(name)
        result = function(*arguments)
        machines.STEPS.write_text(json.dumps({**results(), name: result}))
    return results()[name]


def wait_for(what, condition):
    """Polls rarely, because each poll takes the CPU of a host."""
    __tracebackhide__ = True
    log(f"waiting for {what}")
    return wait.wait_for(what, condition, timeout(), 5)


def vm_status(host):
    """Returns what kemarid on `host` knows of the VM, or an empty dict."""
    output = ssh.query(host, "kemarictl status vm0 --output-as=json")
    return next(iter(json.loads(output or "{}").get("pairs", [])), {})


def primary(host):
    """Returns the primary's host, as `host` sees it."""
    return (vm_status(host).get("primary") or {}).get("node")


def wait_protected(host="node1"):
    """Returns the hosts of the primary and of the standby."""
    def roles():
        status = vm_status(host)
        if status.get("state") == "protected" and status.get("standby"):
            return status["primary"]["node"], status["standby"]["node"]
        return None

    return wait_for("the VM to be protected", roles)


def count_nodes(host, **attributes):
    """Counts the nodes to which crm_mon on `host` gives these attributes."""
    root = ElementTree.fromstring(
        ssh.query(host, "crm_mon -1 --output-as=xml") or "<none/>")
    return sum(attributes.items() <= node.attrib.items()
               for node in root.findall("nodes/node"))


def wait_all_online(host, count=len(machines.HOSTS)):
    wait_for("all hosts to be online", lambda: count_nodes(
        host, online="true", pending="false", unclean="false",
        shutdown="false") == count)


def save_logs(directory):
    """Saves the logs of all hosts, and returns a summary of their state."""
    def save(host):
        (directory / f"{host}-journal.log").write_text(
            ssh.query(host, "journalctl --lines=3000"))
        (directory / f"{host}-files.log").write_text(ssh.query(
            host, "tail -n 2000 /var/log/pacemaker/pacemaker.log "
            "/var/log/libvirt/qemu/*.log"))
        return f"--- {host}\n" + ssh.query(
            host, "exec 2>&1; kemarictl status; crm_mon -1rfD")

    directory.mkdir(parents=True, exist_ok=True)
    copy_logs(base.LOGS, directory)
    return "\n".join(ssh.on_each(filter(machines.is_on, base.nodes()), save))
