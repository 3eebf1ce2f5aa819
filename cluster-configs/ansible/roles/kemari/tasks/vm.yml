# SPDX-License-Identifier: GPL-2.0-or-later
# Puts __kemari_vm into the cluster.
---
- name: Stop after a failure
  ansible.builtin.import_tasks: all_nodes.yml

# The images of a VM that has run elsewhere may be stale, and must not boot.
- name: Create the domain
  when:
    - inventory_hostname == __kemari_vm.node
    - __kemari_vm.xml is defined
    - __kemari_vm.name not in __kemari_all | map(attribute='domains') | flatten
  block:
    - name: Copy the images of {{ __kemari_vm.name }}
      ansible.builtin.copy:
        src: "{{ item.src }}"
        dest: "{{ item.dest }}"
        force: false
        owner: "{{ 'libvirt-qemu' if __kemari_can_ask else omit }}"
        mode: "0600"
      loop: "{{ __kemari_vm.images | default([]) }}"

    - name: Define {{ __kemari_vm.name }}
      ansible.builtin.command:
        cmd: virsh --connect qemu:///system define /dev/stdin
        stdin: "{{ lookup('file', __kemari_vm.xml) }}"
        creates: /etc/libvirt/qemu/{{ __kemari_vm.name }}.xml
      register: __kemari_define

# Without a terminal, adopt refuses a reboot or a save instead of asking.
- name: Adopt {{ __kemari_vm.name }}
  ansible.builtin.command:
    cmd: >-
      timeout --verbose {{ kemari_adopt_timeout_s }}
      kemarictl adopt {{ __kemari_vm.name | quote }}
      {{ __kemari_vm.adopt_options | default([]) | join(' ') }}
      {{ '--dry-run' if ansible_check_mode else '' }}
    stdin: "no"
  check_mode: false
  changed_when: true
  when:
    - inventory_hostname == __kemari_vm.node
    - __kemari_can_ask
    - not ansible_check_mode or __kemari_define is not changed
