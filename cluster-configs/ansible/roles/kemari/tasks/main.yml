# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Check the nodes
  ansible.builtin.import_tasks: inspect.yml
  tags: always

- name: Set up the cluster
  tags: kemari_cluster
  block:
    # A reinstalled node has lost its votes and its replicas.
    - name: Refuse to add or start a node of a cluster that is in use
      ansible.builtin.assert:
        that: __kemari_node.running and not __kemari_node.fresh
        fail_msg: >-
          The cluster is in use, but does not run on {{ inventory_hostname }}.
          Start Pacemaker there, or follow "Replacing a node" in the manual.
        quiet: true
      when: __kemari_all | map(attribute='used') is any

    - name: Require the description of a new cluster
      ansible.builtin.assert:
        that:
          - kemari_nodes | length >= 3
          - kemari_addresses | length > 0
          - kemari_fence_agent != ''
        fail_msg: >-
          A new cluster needs at least three nodes, each with kemari_addresses
          and kemari_fence_agent.
        quiet: true
      when: __kemari_node.fresh

    # kemarid would then take an isolated QEMU for dead.
    - name: Refuse to drop fabric_devices from kemari.conf
      ansible.builtin.assert:
        that: kemari_settings.fencing.fabric_devices is defined
        fail_msg: >-
          kemari.conf on {{ inventory_hostname }} sets fabric_devices. Copy that
          and your other settings into kemari_settings.
        quiet: true
      when: __kemari_node.fabric_devices and kemari_settings | length > 0

    - name: Require that all nodes have passed
      ansible.builtin.import_tasks: all_nodes.yml

    # Only update.yml upgrades, because it takes one node at a time.
    - name: Install the missing packages
      when: not __kemari_node.installed
      vars:
        __kemari_upgrade: false
      block:
        - name: Prepare the packages
          ansible.builtin.import_tasks: packages_prepare.yml

        - name: Install the packages
          ansible.builtin.import_tasks: packages_install.yml

    - name: Create the cluster
      ansible.builtin.import_tasks: create.yml
      when: __kemari_members != kemari_nodes

    # Its validation can fail while Debian's placeholder cluster runs.
    - name: Write kemari.conf
      ansible.builtin.template:
        src: kemari.conf.j2
        dest: /etc/kemari/kemari.conf
        mode: "0644"
        backup: "{{ not __kemari_node.fresh }}"
        validate: kemarid -t -c %s
      when: kemari_settings | length > 0
      notify: Reload the daemons

    - name: Start Pacemaker, with Corosync and kemarid
      ansible.builtin.systemd:
        name: pacemaker
        state: started
        enabled: true
      when:
        - __kemari_node.fresh or not __kemari_node.running
        - not ansible_check_mode

    - name: Apply the settings
      ansible.builtin.meta: flush_handlers

    - name: Configure Pacemaker
      ansible.builtin.import_tasks: pacemaker.yml
      when: __kemari_can_ask

- name: Protect the VMs
  tags: kemari_vms
  when: kemari_vms | length > 0
  block:
    - name: Require a node of the cluster for each VM
      ansible.builtin.assert:
        that: kemari_vms | map(attribute='node') is subset(kemari_nodes)
        fail_msg: A VM in kemari_vms has a node that is not in the cluster.
        quiet: true
      run_once: true

    - name: Adopt each VM that is not in the cluster
      ansible.builtin.include_tasks: vm.yml
      loop: "{{ kemari_vms }}"
      loop_control:
        loop_var: __kemari_vm
        label: "{{ __kemari_vm.name }}"
      when: >-
        __kemari_vm.name not in __kemari_node.vms
        or __kemari_vm.name in hostvars[__kemari_vm.node].__kemari_node.adopting

    - name: Wait until the running VMs are protected
      kemari_wait:
        nodes: "{{ kemari_nodes }}"
        timeout: "{{ kemari_timeout_s }}"
      run_once: true
      when: __kemari_can_ask
