# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Install Kemari, and protect the VMs
  hosts: kemari
  become: true
  gather_facts: false
  strategy: linear
  any_errors_fatal: true
  roles:
    - kemari
