# SPDX-License-Identifier: GPL-2.0-or-later
# "ansible-doc -t role -r roles kemari" describes all variables.
---
kemari:
  # These are the nodes' names in the cluster. Use their host names.
  hosts:
    node1:
      kemari_addresses: [10.77.1.11, 10.77.2.11]
    node2:
      kemari_addresses: [10.77.1.12, 10.77.2.12]
    node3:
      kemari_addresses: [10.77.1.13, 10.77.2.13]
  vars:
    kemari_cluster_name: prod

    # For an apt repository, set kemari_repository to its URL instead.
    kemari_package_files: >-
      {{ query('fileglob', inventory_dir ~ '/packages/*kemari*.deb') }}

    kemari_settings:
      node:
        replication_address: "{{ kemari_addresses | last }}"

    kemari_fence_agent: fence_ipmilan
    kemari_fence_options:
      ip: "{{ inventory_hostname }}-ipmi"
      username: admin
      lanplus: 1
    kemari_fence_secrets:
      # Replace this by the output of "ansible-vault encrypt_string".
      password: SECRET

    kemari_vms:
      # Omit xml and images if libvirt on that node already has the domain.
      - name: vm0
        node: node1
        xml: "{{ inventory_dir }}/vm0.xml"
        images:
          - src: "{{ inventory_dir }}/vm0.qcow2"
            dest: /var/lib/libvirt/images/vm0.qcow2
