# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Update Kemari while the guests run
  hosts: kemari
  become: true
  gather_facts: false
  strategy: linear
  any_errors_fatal: true
  tasks:
    - name: Run the rolling update
      ansible.builtin.import_role:
        name: kemari
        tasks_from: update
