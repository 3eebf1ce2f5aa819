# SPDX-License-Identifier: GPL-2.0-or-later
# Prometheus alerts for `kemarictl metrics` (see kemari-metrics.timer). Every
# node reports its view of the whole cluster. The view of an isolated node is
# outdated, so the rules about a VM's state use only the nodes with quorum.
groups:
  - name: kemari
    rules:
      # The verdict 3, unknown, counts only if no node knows better.
      - record: kemari:vm_verdict
        expr: >-
          max by (vm) (kemari_vm_verdict < 3 and on (instance) kemari_quorate == 1)
          or max by (vm) (kemari_vm_verdict and on (instance) kemari_quorate == 1)

      - alert: KemariVmDown
        expr: kemari:vm_verdict >= 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.vm }} is down, its output is blocked, or a disk is about to be lost"
          description: "For details, run on a cluster node: kemarictl status {{ $labels.vm }}"

      # KemariVmDown is blind while no node has quorum.
      - alert: KemariEmergency
        expr: >-
          max by (id) (kemari_condition{id="guest-duplicated"}
          or (kemari_condition{id="no-quorum"} unless on () kemari_quorate == 1))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the cluster has the condition {{ $labels.id }}"
          description: "For the next command, run on a cluster node: kemarictl status"

      - alert: KemariVmUnprotected
        expr: kemari:vm_verdict == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.vm }} has had no standby for 5 minutes"
          description: "A host failure would reboot the VM. For the cause, run: kemarictl status {{ $labels.vm }}"

      - alert: KemariVmAtRisk
        expr: max by (vm) (kemari_vm_critical_nodes and on (instance) kemari_quorate == 1) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "one more failure would stop {{ $labels.vm }}, although it has a standby"
          description: "Bring the missing node back. For details, run: kemarictl status {{ $labels.vm }}"

      - alert: KemariPreconditionUnmet
        expr: max by (vm) (kemari_vm_unmet_preconditions and on (instance) kemari_quorate == 1) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "the cluster lacks something that the protection of {{ $labels.vm }} needs"
          description: "For the cause and the next command, run: kemarictl status {{ $labels.vm }}"

      - alert: KemariVmThrottled
        expr: max by (vm) (kemari_vm_throttled_ratio) > 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.vm }} dirties memory faster than it can be replicated"
          description: "The guest is throttled {{ $value | humanizePercentage }} of the time. Use a faster link, or see [overload] in kemari.conf"

      - alert: KemariReplicasDiffer
        expr: max by (vm) (kemari_vm_mismatch_bytes and on (instance) kemari_quorate == 1) > 0
        labels:
          severity: critical
        annotations:
          summary: "one replica of {{ $labels.vm }} is damaged"
          description: "For the affected blocks and the repair, run: kemarictl status {{ $labels.vm }}"

      - alert: KemariLowSpace
        expr: max by (instance) (kemari_vm_filesystem_used_ratio or kemari_state_filesystem_used_ratio) >= 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a file system on {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "A full one stops guests. For its path, run: kemarictl doctor"

      # Remove this alert if another program makes the backups.
      - alert: KemariBackupMissing
        expr: max by (vm) (kemari_vm_backup_timestamp_seconds unless on (instance, vm) kemari_vm_site_copy_timestamp_seconds{role="secondary"}) == 0
        for: 36h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.vm }} has never been backed up"
          description: "On each host: systemctl status kemari-backup.timer"

      - alert: KemariBackupOld
        expr: time() - (max by (vm) (kemari_vm_backup_timestamp_seconds) > 0) > 36 * 3600
        labels:
          severity: warning
        annotations:
          summary: "the last backup of {{ $labels.vm }} is more than 36 hours old"
          description: "On the node that runs the VM: journalctl -u kemari-backup"

      # One period of kemari-site.timer sends a copy, and the next verifies it.
      - alert: KemariSiteCopyOld
        expr: time() - min by (vm) (kemari_vm_site_copy_timestamp_seconds and on (instance) kemari_quorate == 1) > 45 * 60
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "the secondary site has no recent copy of {{ $labels.vm }}"
          description: "On the hosts of both sites: journalctl -u kemari-site"

      - alert: KemariOperationUnfinished
        expr: max by (vm, operation) (kemari_vm_unfinished_operation) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "the {{ $labels.operation }} of {{ $labels.vm }} is unfinished"
          description: "For the command that finishes it, run on a cluster node: kemarictl status"

      - alert: KemariSpareMissing
        expr: max by (vm) (kemari_vm_spare_missing) == 1
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.vm }} has had no usable spare for 6 hours"
          description: "For the reason, run on a cluster node: kemarictl status"

      - alert: KemariNodeHardware
        expr: max by (node, color) (kemari_node_health{color=~"yellow|red"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the hardware of {{ $labels.node }} is {{ $labels.color }}"
          description: "For details, run on a cluster node: kemarictl health"

      - alert: KemariNoDaemon
        expr: kemari_up == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "kemarid does not respond on {{ $labels.instance }}"
          description: "VMs keep running, but this node cannot take any over. Run: systemctl status kemarid"

      - alert: KemariNoMetrics
        expr: time() - node_textfile_mtime_seconds{file=~".*kemari.prom"} > 120
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not updated Kemari's metrics for 2 minutes"
          description: "systemctl status kemari-metrics.timer"
