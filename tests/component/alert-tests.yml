# SPDX-License-Identifier: GPL-2.0-or-later
# promtool's unit tests for cluster-configs/prometheus-rules.yml.
rule_files: [../../cluster-configs/prometheus-rules.yml]
evaluation_interval: 15s
tests:
  - name: the backups of one VM stop, and another VM has none
    interval: 5m
    input_series:
      - series: 'kemari_vm_backup_timestamp_seconds{instance="node1",vm="vm0"}'
        values: '1x450'
      - series: 'kemari_vm_backup_timestamp_seconds{instance="node1",vm="vm1"}'
        values: '0x450'
    alert_rule_test:
      - eval_time: 35h
        alertname: KemariBackupMissing
        exp_alerts: []
      - eval_time: 37h
        alertname: KemariBackupMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm1
            exp_annotations:
              summary: "vm1 has never been backed up"
              description: "On each host: systemctl status kemari-backup.timer"
      - eval_time: 35h
        alertname: KemariBackupOld
        exp_alerts: []
      - eval_time: 37h
        alertname: KemariBackupOld
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
            exp_annotations:
              summary: "the last backup of vm0 is more than 36 hours old"
              description: "On the node that runs the VM: journalctl -u kemari-backup"

  - name: copies are sent, but the secondary site finds them damaged
    interval: 5m
    input_series:
      - series: 'kemari_quorate{instance="a1"}'
        values: '1x40'
      - series: 'kemari_quorate{instance="b1"}'
        values: '1x40'
      - series: 'kemari_vm_site_copy_timestamp_seconds{instance="a1",vm="vm0",role="primary"}'
        values: '0+300x40'
      - series: 'kemari_vm_site_copy_timestamp_seconds{instance="b1",vm="vm0",role="secondary"}'
        values: '0+300x24 0x15'
    alert_rule_test:
      - eval_time: 2h
        alertname: KemariSiteCopyOld
        exp_alerts: []
      - eval_time: 3h
        alertname: KemariSiteCopyOld
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
            exp_annotations:
              summary: "the secondary site has no recent copy of vm0"
              description: "On the hosts of both sites: journalctl -u kemari-site"

  - name: a mismatch is found, and repaired
    interval: 1m
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x9'
      - series: 'kemari_vm_mismatch_bytes{instance="node1",vm="vm0"}'
        values: '65536x4 0x4'
    alert_rule_test:
      - eval_time: 2m
        alertname: KemariReplicasDiffer
        exp_alerts:
          - exp_labels:
              severity: critical
              vm: vm0
            exp_annotations:
              summary: "one replica of vm0 is damaged"
              description: "For the affected blocks and the repair, run: kemarictl status vm0"
      - eval_time: 8m
        alertname: KemariReplicasDiffer
        exp_alerts: []

  - name: one node is isolated, and then the others lose their quorum
    interval: 1m
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x5 0x5'
      - series: 'kemari_condition{instance="node2",id="no-quorum"}'
        values: '1x11'
    alert_rule_test:
      - eval_time: 4m
        alertname: KemariEmergency
        exp_alerts: []
      - eval_time: 9m
        alertname: KemariEmergency
        exp_alerts:
          - exp_labels:
              severity: critical
              id: no-quorum
            exp_annotations:
              summary: "the cluster has the condition no-quorum"
              description: "For the next command, run on a cluster node: kemarictl status"

  - name: one of three nodes is off for ten minutes
    interval: 1m
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x15'
      - series: 'kemari_vm_critical_nodes{instance="node1",vm="vm0"}'
        values: '2x10 0x4'
    alert_rule_test:
      - eval_time: 6m
        alertname: KemariVmAtRisk
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
            exp_annotations:
              summary: "one more failure would stop vm0, although it has a standby"
              description: "Bring the missing node back. For details, run: kemarictl status vm0"
      - eval_time: 12m
        alertname: KemariVmAtRisk
        exp_alerts: []

  - name: the third host has been reinstalled
    interval: 1m
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x40'
      - series: 'kemari_vm_unmet_preconditions{instance="node1",vm="vm0"}'
        values: '1x40'
    alert_rule_test:
      - eval_time: 20m
        alertname: KemariPreconditionUnmet
        exp_alerts: []
      - eval_time: 31m
        alertname: KemariPreconditionUnmet
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
            exp_annotations:
              summary: "the cluster lacks something that the protection of vm0 needs"
              description: "For the cause and the next command, run: kemarictl status vm0"

  - name: a VM without its standby, and an inquorate node with stale data
    interval: 15s
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x60'
      - series: 'kemari_quorate{instance="node2"}'
        values: '0x60'
      - series: 'kemari_vm_verdict{instance="node1",vm="vm0"}'
        values: '0x4 1x55'
      - series: 'kemari_vm_verdict{instance="node2",vm="vm0"}'
        values: '2x60'
    alert_rule_test:
      - eval_time: 5m
        alertname: KemariVmUnprotected
        exp_alerts: []
      - eval_time: 10m
        alertname: KemariVmUnprotected
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
            exp_annotations:
              summary: "vm0 has had no standby for 5 minutes"
              description: "A host failure would reboot the VM. For the cause, run: kemarictl status vm0"
      - eval_time: 10m
        alertname: KemariVmDown
        exp_alerts: []

  - name: two VMs are stopped, and only one node knows that one is disabled
    interval: 15s
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x20'
      - series: 'kemari_quorate{instance="node2"}'
        values: '1x20'
      - series: 'kemari_vm_verdict{instance="node1",vm="vm0"}'
        values: '3x20'
      - series: 'kemari_vm_verdict{instance="node1",vm="vm1"}'
        values: '3x20'
      - series: 'kemari_vm_verdict{instance="node2",vm="vm1"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: KemariVmDown
        exp_alerts:
          - exp_labels:
              severity: critical
              vm: vm0
            exp_annotations:
              summary: "vm0 is down, its output is blocked, or a disk is about to be lost"
              description: "For details, run on a cluster node: kemarictl status vm0"

  - name: a VM that is down, a kemarid that is gone, a host that fails
    interval: 15s
    input_series:
      - series: 'kemari_quorate{instance="node1"}'
        values: '1x20'
      - series: 'kemari_vm_verdict{instance="node1",vm="vm0"}'
        values: '2x20'
      - series: 'kemari_up{instance="node2"}'
        values: '0x20'
      - series: 'kemari_node_health{instance="node1",node="node3",color="red"}'
        values: '1x20'
      - series: 'kemari_node_health{instance="node1",node="node3",color="yellow"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: KemariVmDown
        exp_alerts:
          - exp_labels:
              severity: critical
              vm: vm0
            exp_annotations:
              summary: "vm0 is down, its output is blocked, or a disk is about to be lost"
              description: "For details, run on a cluster node: kemarictl status vm0"
      - eval_time: 3m
        alertname: KemariNoDaemon
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: node2
            exp_annotations:
              summary: "kemarid does not respond on node2"
              description: "VMs keep running, but this node cannot take any over. Run: systemctl status kemarid"
      - eval_time: 3m
        alertname: KemariNodeHardware
        exp_alerts:
          - exp_labels:
              severity: warning
              node: node3
              color: red
            exp_annotations:
              summary: "the hardware of node3 is red"
              description: "For details, run on a cluster node: kemarictl health"
  - interval: 1m
    input_series:
      - series: 'kemari_vm_unfinished_operation{vm="vm0",operation="restore"}'
        values: 1x5
      - series: 'kemari_vm_unfinished_operation{vm="vm1",operation="adopt"}'
        values: 0x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KemariOperationUnfinished
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
              operation: restore
            exp_annotations:
              summary: "the restore of vm0 is unfinished"
              description: "For the command that finishes it, run on a cluster node: kemarictl status"
  - interval: 1m
    input_series:
      - series: 'kemari_vm_spare_missing{vm="vm0"}'
        values: 1x400
      - series: 'kemari_vm_spare_missing{vm="vm1"}'
        values: 0x100 1x300
    alert_rule_test:
      - eval_time: 370m
        alertname: KemariSpareMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              vm: vm0
            exp_annotations:
              summary: "vm0 has had no usable spare for 6 hours"
              description: "For the reason, run on a cluster node: kemarictl status"
  - interval: 1m
    input_series:
      - series: 'kemari_vm_filesystem_used_ratio{instance="node1",vm="vm0"}'
        values: 0.95x5
      - series: 'kemari_state_filesystem_used_ratio{instance="node2"}'
        values: 0.89x5
    alert_rule_test:
      - eval_time: 3m
        alertname: KemariLowSpace
        exp_alerts:
          - exp_labels:
              severity: warning
              instance: node1
            exp_annotations:
              summary: "a file system on node1 is 95% full"
              description: "A full one stops guests. For its path, run: kemarictl doctor"
