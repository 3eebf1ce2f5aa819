# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the playbooks of cluster-configs/ansible, with its example inventory."""

import json
import os
import re
import shlex
import shutil
import subprocess

from kmrtest import build

SOURCE = build.TOP / "cluster-configs/ansible"
SECRET = "SECRET"  # The example inventory has this password.


def environment(home):
    """Keeps Ansible's files out of the user's home."""
    return {**os.environ, "HOME": str(home), "LC_ALL": "C.UTF-8",
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "PYTHONUNBUFFERED": "1"}


class Project:
    """An administrator's copy of the example, with other `variables`.

    `shells` has, for each node, the words that run a script there.
    `control` enters a control node that has `path`, too.
    """

    def __init__(self, path, shells, control=(), **variables):
        shutil.copytree(SOURCE, path, dirs_exist_ok=True)
        self.path, self.control = path, control
        self.variables = {
            "ansible_user": "root", "ansible_ssh_transfer_method": "piped",
            "ansible_remote_tmp": "/var/cache/ansible", **variables}
        (path / "host_vars").mkdir(exist_ok=True)
        for node, words in shells.items():
            # The script is the last argument that Ansible gives to ssh.
            ssh = path / f"ssh-{node}"
            ssh.write_text(
                f'#!/bin/bash\nexec {shlex.join(words)} "${{@: -1}}"\n')
            ssh.chmod(0o755)
            (path / f"host_vars/{node}.yml").write_text(
                f"ansible_ssh_executable: {ssh}\n")

    def use_packages(self, packages):
        shutil.rmtree(self.path / "packages", ignore_errors=True)
        (self.path / "packages").mkdir()
        for package in packages:
            shutil.copy(package, self.path / "packages")

    def add_vm(self, xml, size):
        (self.path / "vm0.xml").write_text(xml)
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2",
                        self.path / "vm0.qcow2", size], check=True)

    def play(self, *arguments, error=None, **variables):
        """Runs a playbook, which must succeed, or else fail with `error`.

        Returns the number of changes.
        """
        __tracebackhide__ = True
        (self.path / "test.json").write_text(
            json.dumps({**self.variables, **variables}))
        output = ""
        with subprocess.Popen(
                [*self.control, "env", "-C", self.path, "LC_ALL=C.UTF-8",
                 "ansible-playbook", "--diff", "-e", "@test.json", *arguments],
                env=environment(self.path), text=True,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT) as child:
            for line in child.stdout:
                print(line, end="", flush=True)
                output += line
        assert SECRET not in output, "Ansible has printed a secret"
        assert (child.returncode != 0) == bool(error), \
            f"exit status {child.returncode}"
        assert not error or error in " ".join(output.split()), \
            f"the playbook has failed without: {error}"
        return sum(map(int, re.findall(r" changed=(\d+) ", output)))
