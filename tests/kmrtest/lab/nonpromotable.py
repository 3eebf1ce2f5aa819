# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs vm0 as a primitive resource, which has no standby."""

from kmrtest.lab import disks, pair
from kmrtest.lab.client import Client
from kmrtest.wait import wait_for


def create():
    disks.serve_reserved()
    pair.shell("node1", "pcs resource create vm0 ocf:kemari:vm "
               "config=/etc/kemari/vm0.xml disks=reserved "
               "meta allow-migrate=true resource-stickiness=1")


def location():
    """Returns the VM's node, if Pacemaker and kemarid agree about it."""
    printed = pair.output(pair.powered_nodes()[0], "crm_resource -W -r vm0")
    nodes = [line.split()[5] for line in printed.splitlines()
             if "is running on" in line]
    return nodes[0] if nodes == [pair.primary()] else None


def wait_running(not_on=None):
    return wait_for("vm0 to run" + (f" off {not_on}" if not_on else ""),
                    lambda: (node := location()) != not_on and node, 120, 0.5)


def start_client():
    client = Client()
    client.start()
    return client


def assert_served(client):
    answers = client.answers()
    wait_for("answers", lambda: client.answers() > answers + 50, 30, 0.2)
    assert client.verify()["resets"] == 0
