# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs systemd's units on the hosts."""

from kmrtest.hosts import ssh, state

METRICS = "/var/lib/prometheus/node-exporter"


def properties(host, unit):
    return dict(line.partition("=")[::2] for line in
                ssh.run(host, f"systemctl show {unit}").splitlines())


def allow_local_backups(host):
    directory = "/etc/systemd/system/kemari-backup.service.d"
    ssh.run(host, f"mkdir -p {directory} && cat >{directory}/local.conf && "
            "systemctl daemon-reload",
            '[Service]\nEnvironment="OPTIONS=--keep=3 --local"\n')


def fire_timer(host, name):
    """Lets a timer elapse early. Returns the log of its successful service."""
    def finished():
        service = properties(host, f"{name}.service")
        return (service.get("InvocationID") != last_run
                and service["ActiveState"] in ("inactive", "failed")
                and service)

    last_run = properties(host, f"{name}.service").get("InvocationID")
    drop_ins = f"/run/systemd/system/{name}.timer.d"
    ssh.run(host, f"mkdir -p {drop_ins} && cat >{drop_ins}/now.conf && "
            f"systemctl enable --now {name}.timer",
            "[Timer]\nOnActiveSec=1\nAccuracySec=1\n")
    service = state.wait_for(f"{name}.service on {host}", finished)
    log = ssh.run(host, "journalctl --output=cat "
                  f"_SYSTEMD_INVOCATION_ID={service['InvocationID']}")
    # Without the schedule that it ships with, the timer would be "elapsed".
    timer = properties(host, f"{name}.timer")
    ssh.run(host, f"systemctl disable --now --no-reload {name}.timer")
    assert service["Result"] == "success", log
    assert timer["SubState"] in ("waiting", "running")
    return log


def shipped(host):
    return set(ssh.run(host, "cd /usr/lib/systemd/system; ls kemari*").split())


def started(host):
    """Returns the units that systemd has started, in any boot."""
    return set(ssh.run(
        host, "journalctl JOB_TYPE=start JOB_RESULT=done --output=cat "
        "--output-fields=UNIT").split())
