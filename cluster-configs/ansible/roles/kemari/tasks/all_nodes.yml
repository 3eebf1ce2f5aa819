# SPDX-License-Identifier: GPL-2.0-or-later
# This ends the play after a failure, even without any_errors_fatal.
---
- name: Check that no node is missing or has failed
  ansible.builtin.assert:
    that: ansible_play_batch | sort == kemari_nodes | sort
    fail_msg: >-
      The role needs exactly the nodes {{ kemari_nodes | join(', ') }}, but has
      {{ ansible_play_batch | join(', ') }}. Use neither --limit nor serial.
    quiet: true
  run_once: true
