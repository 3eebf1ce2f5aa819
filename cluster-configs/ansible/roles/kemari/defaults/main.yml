# SPDX-License-Identifier: GPL-2.0-or-later
# meta/argument_specs.yml describes these variables.
---
kemari_cluster_name: kemari
kemari_nodes: "{{ groups['kemari'] }}"
kemari_package_files: []
kemari_repository: ""
kemari_repository_key_checksum: ""
kemari_qemu_release: "10.0"
kemari_timeout_s: 300
kemari_drain: false
kemari_drain_unprotected: false
kemari_drained_tasks: ""

kemari_addresses: []
kemari_token_ms: 3000
kemari_settings: {}
kemari_fence_agent: ""
kemari_fence_options: {}
kemari_fence_secrets: {}
kemari_vms: []
kemari_adopt_timeout_s: 3600
