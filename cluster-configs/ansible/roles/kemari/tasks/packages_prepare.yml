# SPDX-License-Identifier: GPL-2.0-or-later
# Provides the packages, and finds out what their installation would change.
---
- name: Add the apt repository
  when: kemari_repository != ''
  block:
    - name: Refuse a key that anyone could replace
      ansible.builtin.assert:
        that: kemari_repository_key_checksum != ''
        fail_msg: Use HTTPS, or set kemari_repository_key_checksum.
        quiet: true
      when: kemari_repository is not match('https:|file:')

    - name: Download the repository's key
      ansible.builtin.get_url:
        url: "{{ kemari_repository }}/{{ __kemari_keyring | basename }}"
        dest: "{{ __kemari_keyring }}"
        checksum: "{{ kemari_repository_key_checksum }}"
        mode: "0644"

    - name: Write the apt source
      ansible.builtin.copy:
        content: >
          deb [signed-by={{ __kemari_keyring }}]
          {{ kemari_repository }} {{ __kemari_node.release }} main
        dest: /etc/apt/sources.list.d/kemari.list
        mode: "0644"
      register: __kemari_source

- name: Copy the package files
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: "{{ __kemari_package_dir }}/"
    mode: "0644"
  loop: "{{ kemari_package_files }}"
  register: __kemari_files

# An unreachable repository must not look like one without updates.
- name: Refresh the package lists  # noqa: command-instead-of-module
  ansible.builtin.command: >-
    apt-get update {{ '' if kemari_package_files else '--error-on=any' }}
  check_mode: false
  changed_when: false

- name: Simulate the installation
  ansible.builtin.command: "{{ __kemari_apt_install }} --simulate"
  register: __kemari_plan
  check_mode: false
  changed_when: >-
    ansible_check_mode and __kemari_plan.stdout is search('(?m)^Conf ')
  when: >-
    not ansible_check_mode
    or __kemari_source is not changed and __kemari_files is not changed

# Their restart would stop the node's resources.
- name: Refuse to upgrade Corosync or Pacemaker under the guests
  ansible.builtin.assert:
    that: __kemari_plan.stdout is not search('(?m)^Conf (corosync|pacemaker) ')
    fail_msg: >-
      apt would also upgrade Corosync or Pacemaker on {{ inventory_hostname }}.
      Do that first, as in "Updating or rebooting a node" in the manual.
    quiet: true
  when: __kemari_node.used and __kemari_plan is not skipped
