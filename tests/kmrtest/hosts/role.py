# SPDX-License-Identifier: GPL-2.0-or-later
"""Installs Kemari on the hosts with the Ansible role."""

import configparser
from pathlib import Path

from kmrtest import ansible
from kmrtest.hosts import container, install, ssh
from kmrtest.hosts.machines import HOSTS

# Each monitor of a fence device takes a host's CPU for many seconds, and
# Pacemaker runs only one action at a time while a host is busy.
TUNE_PACEMAKER = """
crm_attribute --name load-threshold --update 10000%
cibadmin --query --scope resources | sed 's/ interval="60s"/ interval="1h"/' |
    cibadmin --modify --xml-pipe
"""


def project(packages, control_node=None):
    """Returns the example project, adapted to the hosts."""
    settings = configparser.ConfigParser()
    settings.read_string(install.KEMARI_CONF)
    if control_node:
        shells, control = {}, ssh.command(control_node, "exec")
    else:
        shells = {host: ssh.command(host, "")[:-1] for host in HOSTS}
        control = ()
    result = ansible.Project(
        container.SHARED / "ansible", shells, control,
        kemari_addresses=["10.77.3.1{{ inventory_hostname[-1] }}"],
        kemari_token_ms=10000, kemari_timeout_s=900,
        kemari_settings={name: dict(settings[name])
                         for name in settings.sections()})
    result.use_packages(packages)
    result.add_vm(install.domain_xml("replicated"), install.REPLICA_SIZE)
    return result


def run(packages):
    """Plays site.yml in two parts, and tunes the slow cluster between them."""
    play = project(packages).play
    ssh.on_each(HOSTS, ssh.run, install.STOP_PCSD)
    ssh.on_each(HOSTS, ssh.run, "tee /etc/python3.*/sitecustomize.py",
                Path(__file__).with_name("sitecustomize.py").read_text())
    ssh.on_each(HOSTS, install.copy_guest)
    play("site.yml", "--tags=kemari_cluster")
    ssh.run("node1", install.HOLD_RESOURCES + TUNE_PACEMAKER)
    install.prepare_adoption()
    play("site.yml", "--tags=kemari_vms")
