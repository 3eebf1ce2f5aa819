# SPDX-License-Identifier: GPL-2.0-or-later
---
__kemari_keyring: /etc/apt/keyrings/kemari-archive-keyring.gpg
__kemari_package_dir: /var/cache/kemari-packages
__kemari_package_names: [kemari, "kemari-qemu-{{ kemari_qemu_release }}"]
__kemari_packages: >-
  {{ kemari_package_files | map('basename')
     | map('regex_replace', '^', __kemari_package_dir ~ '/') | list
     or __kemari_package_names + __kemari_node.extras }}
# The apt module cannot resolve the dependencies of several package files.
__kemari_apt_install: >-
  apt-get install --yes --no-remove
  -o DPkg::Lock::Timeout={{ kemari_timeout_s }}
  -o DPkg::Options::=--force-confold
  {{ '' if __kemari_upgrade else '--no-upgrade' }}
  {{ __kemari_packages | map('quote') | join(' ') }}

# These describe the nodes as inspect.yml has found them.
__kemari_all: >-
  {{ kemari_nodes | map('extract', hostvars, '__kemari_node') | list }}
__kemari_members: >-
  {{ kemari_nodes | zip(__kemari_all) | rejectattr('1.fresh') | map('first')
     | list }}
# Check mode cannot ask programs that it has not installed or started.
__kemari_can_ask: >-
  {{ not ansible_check_mode
     or __kemari_members == kemari_nodes
     and __kemari_all | map(attribute='running') is all
     and __kemari_all | map(attribute='installed') is all }}
