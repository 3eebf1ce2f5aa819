# SPDX-License-Identifier: GPL-2.0-or-later
# Moves the VM __kemari_turn to the installed emulator.
---
- name: Stop after a failure
  ansible.builtin.import_tasks: all_nodes.yml

- name: Upgrade the emulator of {{ __kemari_turn }}
  kemari_upgrade:
    vm: "{{ __kemari_turn }}"
    release: "{{ kemari_qemu_release }}"
  run_once: true
