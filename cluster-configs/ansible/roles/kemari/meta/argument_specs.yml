# SPDX-License-Identifier: GPL-2.0-or-later
---
argument_specs:
  update:
    short_description: Update Kemari and its emulator while the guests run
    options: &common
      kemari_cluster_name:
        description: The name of the cluster. An existing one must have it.
        type: str
        default: kemari
      kemari_nodes:
        description: >-
          All nodes of the cluster, by default the group C(kemari). Their names
          in the inventory are their names in the cluster.
        type: list
        elements: str
      kemari_package_files:
        description: The .deb files to install, on the control node.
        type: list
        elements: path
      kemari_repository:
        description: >-
          The URL of Kemari's apt repository. With neither this nor package
          files, the packages come from the sources that apt already has.
        type: str
      kemari_repository_key_checksum:
        description: >-
          The checksum of the repository's key file, as C(sha256:...). It is
          required if the URL begins with C(http:).
        type: str
      kemari_qemu_release:
        description: >-
          The release of QEMU for the guests. A running guest cannot return to
          an older one.
        type: str
        default: "10.0"
      kemari_timeout_s:
        description: >-
          The longest wait for a node, a fence device or a standby. The time in
          which a VM synchronizes does not count.
        type: int
        default: 300
      kemari_drain:
        description: Whether the rolling update drains each node in turn.
        type: bool
        default: false
      kemari_drain_unprotected:
        description: >-
          Whether a drain goes on if a VM can have no spare, as with two hosts,
          or if the node has the only current replica of a stopped VM.
        type: bool
        default: false
      kemari_drained_tasks:
        description: >-
          A file with tasks for each drained node, such as a reboot.
        type: str
        default: ""

  main:
    short_description: Install Kemari, create the cluster, and protect VMs
    options:
      <<: *common
      kemari_addresses:
        description: >-
          This node's IP address on each Corosync link. A new cluster needs at
          least one.
        type: list
        elements: str
      kemari_token_ms:
        description: Corosync's token timeout in a new cluster.
        type: int
        default: 3000
      kemari_settings:
        description: >-
          The sections of this node's kemari.conf, each with its settings. If
          there is none, the role leaves the file alone.
        type: dict
      kemari_fence_agent:
        description: >-
          The agent of the device C(fence-NODE), which fences this node. Omit it
          only if the cluster already has fencing.
        type: str
      kemari_fence_options:
        description: The parameters of that device.
        type: dict
      kemari_fence_secrets:
        description: Further parameters, whose values are never logged.
        type: dict
        no_log: true
      kemari_adopt_timeout_s:
        description: The longest wait for one adoption, with its disk copy.
        type: int
        default: 3600
      kemari_vms:
        description: The VMs to protect. Those in the cluster stay as they are.
        type: list
        elements: dict
        options:
          name:
            description: The name of the domain.
            type: str
            required: true
          node:
            description: The node that has the domain, or gets it.
            type: str
            required: true
          xml:
            description: >-
              A domain XML file on the control node. It is defined only if no
              node has this domain, and the cluster has never run it.
            type: path
          images:
            description: Files to copy before that. None is overwritten.
            type: list
            elements: dict
            options:
              src:
                description: The path on the control node.
                type: path
                required: true
              dest:
                description: The path on the VM's node.
                type: path
                required: true
          adopt_options:
            description: Options of C(kemarictl adopt).
            type: list
            elements: str
            choices:
              - --allow-guest-changes
              - --allow-host-network
              - --disks=replicated
              - --disks=reserved
              - --disks=shared
              - --drop-pending
              - --allow-backing-chain
              - --reboot
              - --save
