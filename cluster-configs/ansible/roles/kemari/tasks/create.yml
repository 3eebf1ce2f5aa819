# SPDX-License-Identifier: GPL-2.0-or-later
# A node is fresh until it has its corosync.conf. That file comes last, so the
# next run can finish an interrupted one.
---
- name: Remove Debian's placeholder cluster
  when: __kemari_node.fresh and not ansible_check_mode
  block:
    - name: Stop Corosync, with Pacemaker
      ansible.builtin.systemd:
        name: corosync
        state: stopped

    - name: Delete the empty CIB
      ansible.builtin.command: find /var/lib/pacemaker/cib -type f -delete
      changed_when: true

- name: Distribute the cluster key
  when: not ansible_check_mode
  vars:
    __kemari_key_node: "{{ (__kemari_members + kemari_nodes) | first }}"
  block:
    - name: Generate the cluster key
      ansible.builtin.command: corosync-keygen
      changed_when: true
      run_once: true
      delegate_to: "{{ __kemari_key_node }}"
      when: __kemari_members | length == 0

    - name: Read the cluster key
      ansible.builtin.slurp:
        src: /etc/corosync/authkey
      register: __kemari_key
      run_once: true
      delegate_to: "{{ __kemari_key_node }}"
      no_log: true

    # The copy module cannot write binary content.
    - name: Write the cluster key
      ansible.builtin.shell:
        cmd: umask 277 && rm -f authkey && base64 --decode >authkey
        chdir: /etc/corosync
        stdin: "{{ __kemari_key.content }}"
      changed_when: true
      no_log: true
      when: __kemari_node.fresh and inventory_hostname != __kemari_key_node

# The other nodes cannot see a variable of the play in hostvars.
- name: Publish the node's addresses
  ansible.builtin.set_fact:
    __kemari_addresses: "{{ kemari_addresses }}"

- name: Write corosync.conf
  ansible.builtin.template:
    src: corosync.conf.j2
    dest: /etc/corosync/corosync.conf
    mode: "0644"
    validate: corosync -t -c %s
  when: __kemari_node.fresh
