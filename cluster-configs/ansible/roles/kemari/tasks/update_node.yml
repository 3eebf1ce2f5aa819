# SPDX-License-Identifier: GPL-2.0-or-later
# Updates the packages of the node __kemari_turn.
---
- name: Stop after a failure
  ansible.builtin.import_tasks: all_nodes.yml

- name: Update the node
  when: inventory_hostname == __kemari_turn and not ansible_check_mode
  block:
    - name: Drain the node
      ansible.builtin.command: >-
        kemarictl drain {{ inventory_hostname | quote }}
        {{ '--accept-unprotected' if kemari_drain_unprotected | bool else '' }}
      changed_when: true
      when: kemari_drain | bool

    - name: Install the packages
      ansible.builtin.import_tasks: packages_install.yml

    - name: Maintain the drained node
      when: kemari_drain | bool
      block:
        - name: Run the site's tasks
          ansible.builtin.include_tasks: "{{ kemari_drained_tasks }}"
          when: kemari_drained_tasks | length > 0

        - name: Wait for the node
          kemari_wait:
            nodes: "{{ kemari_nodes }}"
            vms: []
            restarted: true
            timeout: "{{ kemari_timeout_s }}"

        - name: Return the node to service
          ansible.builtin.command: >-
            kemarictl drain {{ inventory_hostname | quote }} --cancel
          changed_when: true

    - name: Wait for the new kemarid, and for the protection of the VMs
      kemari_wait:
        nodes: "{{ kemari_nodes }}"
        vms: "{{ __kemari_before.protected }}"
        restarted: true
        timeout: "{{ kemari_timeout_s }}"
