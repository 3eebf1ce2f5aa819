# SPDX-License-Identifier: GPL-2.0-or-later
# Alerts for Kemari, from `kemarictl metrics` (kemari-metrics.timer). Each node
# tells what it knows of the whole cluster. A node that was cut off is behind:
# only those count that belong to the majority.
groups:
  - name: kemari
    rules:
      - record: kemari:vm_verdict
        expr: max by (vm) (kemari_vm_verdict and on (instance) kemari_quorate == 1)

      - alert: KemariVmDown
        expr: kemari:vm_verdict == 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.vm }} does not run, or waits for a decision"
          description: "On a node of the cluster: kemarictl status {{ $labels.vm }}"

      - alert: KemariVmUnprotected
        expr: kemari:vm_verdict == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.vm }} has had no standby for 5 minutes"
          description: "If its host fails now, it boots anew. Why: kemarictl status {{ $labels.vm }}"

      - alert: KemariVmHeldBack
        expr: max by (vm) (kemari_vm_held_back_ratio) > 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.vm }} dirties memory faster than the link carries it"
          description: "It is held for {{ $value | humanizePercentage }} of the time: a faster link, or [overload] in kemari.conf"

      - alert: KemariReplicasDiffer
        expr: max by (vm) (kemari_vm_mismatch_bytes and on (instance) kemari_quorate == 1) > 0
        labels:
          severity: critical
        annotations:
          summary: "one replica of {{ $labels.vm }} is damaged"
          description: "Where, and how to choose the good one: kemarictl status {{ $labels.vm }}"

      - alert: KemariNodeHardware
        expr: max by (node, colour) (kemari_node_health{colour=~"yellow|red"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the hardware of {{ $labels.node }} is {{ $labels.colour }}"
          description: "On a node of the cluster: kemarictl health"

      - alert: KemariNoDaemon
        expr: kemari_up == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "no kemarid answers on {{ $labels.instance }}"
          description: "VMs there run on, and can't be taken over by it: systemctl status kemarid"

      - alert: KemariNoMetrics
        expr: time() - node_textfile_mtime_seconds{file=~".*kemari.prom"} > 120
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has said nothing of Kemari for 2 minutes"
          description: "systemctl status kemari-metrics.timer"
