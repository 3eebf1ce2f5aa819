# SPDX-License-Identifier: GPL-2.0-or-later
# This is the procedure of docs/maintenance.md.
---
- name: Check the nodes
  ansible.builtin.import_tasks: inspect.yml

- name: Wait until the running VMs are protected
  kemari_wait:
    nodes: "{{ kemari_nodes }}"
    timeout: "{{ kemari_timeout_s }}"
  register: __kemari_before
  run_once: true

- name: Update the packages
  vars:
    __kemari_upgrade: true
  block:
    - name: Prepare the packages
      ansible.builtin.import_tasks: packages_prepare.yml

    - name: Update one node at a time
      ansible.builtin.include_tasks: update_node.yml
      loop: "{{ kemari_nodes }}"
      loop_control:
        loop_var: __kemari_turn

# "upgrade --all" would go on after some failures.
- name: Move one guest at a time to the new emulator
  ansible.builtin.include_tasks: update_vm.yml
  loop: "{{ __kemari_before.protected }}"
  loop_control:
    loop_var: __kemari_turn

- name: Check the cluster
  ansible.builtin.import_tasks: doctor.yml
