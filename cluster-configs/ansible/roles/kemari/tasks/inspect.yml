# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Inspect the nodes
  kemari_node_info:
    packages: "{{ __kemari_package_names }}"
  register: __kemari_node

- name: Require all nodes
  ansible.builtin.import_tasks: all_nodes.yml

- name: Refuse a node of another cluster
  ansible.builtin.assert:
    that: >-
      __kemari_node.fresh
      or __kemari_node.cluster == kemari_cluster_name
      and __kemari_node.nodes | sort == kemari_nodes | sort
    fail_msg: >-
      {{ inventory_hostname }} has data of the cluster
      '{{ __kemari_node.cluster }}' ({{ __kemari_node.nodes | join(', ') }}),
      which the role does not replace. Correct kemari_cluster_name and the
      inventory, or remove the node from that cluster.
    quiet: true
