# SPDX-License-Identifier: GPL-2.0-or-later
---
# Pacemaker would use a new fence device on a node that has not joined yet.
- name: Wait until all nodes are online
  kemari_wait:
    nodes: "{{ kemari_nodes }}"
    vms: []
    timeout: "{{ kemari_timeout_s }}"
  run_once: true

- name: Configure the fence devices
  kemari_fence_device:
    node: "{{ inventory_hostname }}"
    agent: "{{ kemari_fence_agent }}"
    options: "{{ kemari_fence_options }}"
    secrets: "{{ kemari_fence_secrets }}"
    timeout: "{{ kemari_timeout_s }}"
  when: kemari_fence_agent != ''

- name: Check the cluster
  ansible.builtin.import_tasks: doctor.yml
