# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Reload the daemons
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: reloaded
  loop: [kemarid, kemari-mced]
  when: __kemari_can_ask
