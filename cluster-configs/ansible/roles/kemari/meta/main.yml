# SPDX-License-Identifier: GPL-2.0-or-later
---
galaxy_info:
  author: Kemari maintainers
  description: Fault-tolerant virtual machines on a Pacemaker cluster
  license: GPL-2.0-or-later
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
dependencies: []
