# SPDX-License-Identifier: GPL-2.0-or-later
# Updates the packages of the node __kemari_turn.
---
- name: Stop after a failure
  ansible.builtin.import_tasks: all_nodes.yml

- name: Update the node
  when: inventory_hostname == __kemari_turn and not ansible_check_mode
  block:
    - name: Install the packages
      ansible.builtin.import_tasks: packages_install.yml

    - name: Wait for the new kemarid, and for the protection of the VMs
      kemari_wait:
        nodes: "{{ kemari_nodes }}"
        vms: "{{ __kemari_before.protected }}"
        restarted: true
        timeout: "{{ kemari_timeout_s }}"
