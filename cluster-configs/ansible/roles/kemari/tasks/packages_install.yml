# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Install the packages
  ansible.builtin.command: "{{ __kemari_apt_install }}"
  environment:
    DEBIAN_FRONTEND: noninteractive
    # needrestart could otherwise restart Corosync.
    NEEDRESTART_SUSPEND: "1"
  changed_when: true
  when: not ansible_check_mode and __kemari_plan.stdout is search('(?m)^Conf ')
