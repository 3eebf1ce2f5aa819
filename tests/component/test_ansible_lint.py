# SPDX-License-Identifier: GPL-2.0-or-later
"""Checks the Ansible role and its playbooks without running them."""

import shutil
import subprocess

import pytest

from kmrtest import ansible, build

pytestmark = [pytest.mark.ci, pytest.mark.parallel]


def test_all_files_are_installed():
    subprocess.run(["diff", "--recursive", ansible.SOURCE,
                    build.stage() / "usr/share/kemari/ansible"], check=True)


def test_ansible_lint_has_no_warning(tmp_path):
    subprocess.run(
        ["ansible-lint", "--offline", "--strict", "--profile=production"],
        cwd=shutil.copytree(ansible.SOURCE, tmp_path / "ansible"),
        env=ansible.environment(tmp_path), stdin=subprocess.DEVNULL, check=True)
