# SPDX-License-Identifier: GPL-2.0-or-later
---
- name: Run kemarictl doctor
  ansible.builtin.command: kemarictl doctor
  register: __kemari_doctor
  changed_when: false
  run_once: true

- name: Show its findings
  ansible.builtin.debug:
    msg: "{{ __kemari_doctor.stdout }}"
  run_once: true
  when: __kemari_doctor is not skipped
