# SPDX-License-Identifier: GPL-2.0-or-later
# Builds kemarictl. Automake replaces %D% with this directory.
bin_PROGRAMS += kemarictl
kemarictl_SOURCES = \
	%D%/util/cleanup.c %D%/util/cleanup.h \
	%D%/util/command.c %D%/util/command.h \
	%D%/util/command_parse.c %D%/util/command_table.h \
	%D%/util/effect.c %D%/util/effect.h \
	%D%/util/fd.h %D%/util/format.h \
	%D%/util/free_space.c %D%/util/free_space.h \
	%D%/util/help.c %D%/util/help.h \
	%D%/util/interrupt.c %D%/util/interrupt.h \
	%D%/util/json.h \
	%D%/util/new_name.c %D%/util/new_name.h \
	%D%/util/output.c %D%/util/output.h \
	%D%/util/program.c %D%/util/program.h \
	%D%/util/progress.c %D%/util/progress.h \
	%D%/util/reading.c %D%/util/reading.h \
	%D%/util/root_dir.c %D%/util/root_dir.h \
	%D%/util/settings.c %D%/util/settings.h \
	%D%/util/size.c %D%/util/size.h \
	%D%/util/terminal.c %D%/util/terminal.h \
	%D%/util/timestamp.c %D%/util/timestamp.h \
	%D%/util/tls_channel.c %D%/util/tls_channel.h \
	%D%/util/unit.h \
	%D%/util/wait.c %D%/util/wait.h \
	%D%/util/wrap.c %D%/util/wrap.h \
	%D%/disk/alias.c %D%/disk/alias.h \
	%D%/disk/backup_image.c %D%/disk/backup_image.h \
	%D%/disk/backup_store.c %D%/disk/backup_store.h \
	%D%/disk/backup_sums.c %D%/disk/backup_sums.h \
	%D%/disk/chain.c %D%/disk/chain.h \
	%D%/disk/digest.c %D%/disk/digest.h \
	%D%/disk/digest_list.c %D%/disk/digest_list.h \
	%D%/disk/disk_copy.c %D%/disk/disk_copy.h \
	%D%/disk/image_rescue.c %D%/disk/image_rescue.h \
	%D%/disk/image_size.c %D%/disk/image_size.h \
	%D%/disk/image_tool.c %D%/disk/image_tool.h \
	%D%/disk/lvm.c %D%/disk/lvm.h \
	%D%/disk/nvram_file.c %D%/disk/nvram_file.h \
	%D%/disk/rbd_source.c %D%/disk/rbd_source.h \
	%D%/disk/replica_history.c %D%/disk/replica_history.h \
	%D%/disk/replica_images.c %D%/disk/replica_images.h \
	%D%/disk/replica_inspect.c %D%/disk/replica_inspect.h \
	%D%/disk/reservation.c %D%/disk/reservation.h \
	%D%/disk/restore_image.c %D%/disk/restore_image.h \
	%D%/disk/rollback_note.c %D%/disk/rollback_note.h \
	%D%/disk/sandbox.c %D%/disk/sandbox.h \
	%D%/disk/swtpm.c %D%/disk/swtpm.h \
	%D%/disk/tpm_image.c %D%/disk/tpm_image.h \
	%D%/vm/boot_time.c %D%/vm/boot_time.h \
	%D%/vm/changed_replica.c %D%/vm/changed_replica.h \
	%D%/vm/cib.c %D%/vm/cib.h \
	%D%/vm/cib_intent.c %D%/vm/cib_intent.h \
	%D%/vm/cib_rule.c %D%/vm/cib_rule.h \
	%D%/vm/client.c %D%/vm/client.h \
	%D%/vm/cluster.c %D%/vm/cluster.h \
	%D%/vm/command_log.c %D%/vm/command_log.h \
	%D%/vm/constraints.c %D%/vm/constraints.h \
	%D%/vm/definition.c %D%/vm/definition.h \
	%D%/vm/definition_file.c %D%/vm/definition_file.h \
	%D%/vm/domain.c %D%/vm/domain.h \
	%D%/vm/drained.c %D%/vm/drained.h \
	%D%/vm/forward.c %D%/vm/forward.h \
	%D%/vm/genid.c %D%/vm/genid.h \
	%D%/vm/last_backup.c %D%/vm/last_backup.h \
	%D%/vm/local_domain.c %D%/vm/local_domain.h \
	%D%/vm/lock.c %D%/vm/lock.h \
	%D%/vm/move.c %D%/vm/move.h \
	%D%/vm/neighbors.c %D%/vm/neighbors.h \
	%D%/vm/nodes.c %D%/vm/nodes.h \
	%D%/vm/nvram.c %D%/vm/nvram.h \
	%D%/vm/nvram_copy.c %D%/vm/nvram_copy.h \
	%D%/vm/obstacles.c %D%/vm/obstacles.h \
	%D%/vm/on_poweroff.c %D%/vm/on_poweroff.h \
	%D%/vm/operands.c %D%/vm/operands.h \
	%D%/vm/pacemaker.c %D%/vm/pacemaker.h \
	%D%/vm/pair_status.c %D%/vm/pair_status.h \
	%D%/vm/pending_edit.c %D%/vm/pending_edit.h \
	%D%/vm/placeholder.c %D%/vm/placeholder.h \
	%D%/vm/protection.c %D%/vm/protection.h \
	%D%/vm/records.c %D%/vm/records.h \
	%D%/vm/references.c %D%/vm/references.h \
	%D%/vm/schedule.c %D%/vm/schedule.h \
	%D%/vm/remote.c %D%/vm/remote.h \
	%D%/vm/site_record.c %D%/vm/site_record.h \
	%D%/vm/task.c %D%/vm/task.h \
	%D%/vm/transfer.c %D%/vm/transfer.h \
	%D%/vm/undo_space.c %D%/vm/undo_space.h \
	%D%/vm/unfinished.c %D%/vm/unfinished.h \
	%D%/vm/uptime.c %D%/vm/uptime.h \
	%D%/vm/former_settings.c %D%/vm/former_settings.h \
	%D%/vm/inheritance.c %D%/vm/inheritance.h \
	%D%/vm/virtual_domain.c %D%/vm/virtual_domain.h \
	%D%/vm/vm.c %D%/vm/vm.h \
	%D%/vm/vm_needs.c %D%/vm/vm_steps.c \
	%D%/vm/vm_resource.c %D%/vm/vm_resource.h \
	%D%/run/approval.c %D%/run/approval.h \
	%D%/run/consent.c %D%/run/consent.h \
	%D%/run/gate.c %D%/run/gate.h \
	%D%/run/last_words.c %D%/run/last_words.h \
	%D%/run/operation.c %D%/run/operation.h \
	%D%/run/selection.c %D%/run/selection.h \
	%D%/define/check.c %D%/define/check.h \
	%D%/define/checksum.c %D%/define/checksum.h \
	%D%/define/convert.c %D%/define/convert.h \
	%D%/define/create.c %D%/define/create.h \
	%D%/define/define.c %D%/define/define.h \
	%D%/define/definition_pin.c %D%/define/definition_pin.h \
	%D%/define/devices.c \
	%D%/define/domain_input.c %D%/define/domain_input.h \
	%D%/define/domrename.c \
	%D%/define/edit.c \
	%D%/define/edit_options.c %D%/define/edit_options.h \
	%D%/define/file_copy.c %D%/define/file_copy.h \
	%D%/define/file_copy_node.c %D%/define/file_copy_node.h \
	%D%/define/guard.c %D%/define/guard.h \
	%D%/define/host_memory.c %D%/define/host_memory.h \
	%D%/define/image_users.c %D%/define/image_users.h \
	%D%/define/import.c \
	%D%/define/provision.c %D%/define/provision.h \
	%D%/define/provision_lvm.c %D%/define/provision_lvm.h \
	%D%/define/provision_node.c %D%/define/provision_node.h \
	%D%/define/redefinition.c %D%/define/redefinition.h \
	%D%/define/storage_mode.c %D%/define/storage_mode.h \
	%D%/define/storage_removal.c %D%/define/storage_removal.h \
	%D%/define/undefine.c \
	%D%/monitor/diagnosis_text.c %D%/monitor/diagnosis_text.h \
	%D%/monitor/availability.c %D%/monitor/availability.h \
	%D%/monitor/availability_report.c %D%/monitor/availability_report.h \
	%D%/monitor/domains.c \
	%D%/monitor/events.c \
	%D%/monitor/health.c \
	%D%/monitor/history.c %D%/monitor/history.h \
	%D%/monitor/hosts.c %D%/monitor/hosts.h \
	%D%/monitor/incident.c %D%/monitor/incident.h \
	%D%/monitor/incident_json.c %D%/monitor/incident_json.h \
	%D%/monitor/incident_phases.c %D%/monitor/incident_phases.h \
	%D%/monitor/metrics.c \
	%D%/monitor/notification.c %D%/monitor/notification.h \
	%D%/monitor/notify.c \
	%D%/monitor/overview.c \
	%D%/monitor/report.c \
	%D%/monitor/status.c \
	%D%/monitor/status_details.c %D%/monitor/status_details.h \
	%D%/monitor/status_table.c %D%/monitor/status_table.h \
	%D%/monitor/streams.c \
	%D%/monitor/summary.c %D%/monitor/summary.h \
	%D%/guard/boot_hosts.c %D%/guard/boot_hosts.h \
	%D%/guard/boot_source.c %D%/guard/boot_source.h \
	%D%/guard/cib_change.c %D%/guard/cib_change.h \
	%D%/guard/evidence.c %D%/guard/evidence.h \
	%D%/guard/forecast.c %D%/guard/forecast.h \
	%D%/guard/judge.c %D%/guard/judge.h \
	%D%/guard/plan.c %D%/guard/plan.h \
	%D%/guard/preview.c %D%/guard/preview.h \
	%D%/guard/remark.c \
	%D%/guard/rivals.c %D%/guard/rivals.h \
	%D%/guard/rule_boot.c %D%/guard/rule_bystanders.c \
	%D%/guard/rule_data.c %D%/guard/rule_move.c \
	%D%/guard/rule_nodes.c %D%/guard/rule_unique.c %D%/guard/unique.h \
	%D%/doctor/advice.c %D%/doctor/advice.h \
	%D%/doctor/bond.c %D%/doctor/bond.h \
	%D%/doctor/condition.c %D%/doctor/condition.h \
	%D%/doctor/critical_nodes.c %D%/doctor/critical_nodes.h \
	%D%/doctor/doctor.c \
	%D%/doctor/facts.c %D%/doctor/facts.h \
	%D%/doctor/host_loss.c %D%/doctor/host_loss.h \
	%D%/doctor/order.c %D%/doctor/order.h \
	%D%/doctor/ports.c %D%/doctor/ports.h \
	%D%/doctor/precondition.c %D%/doctor/precondition.h \
	%D%/doctor/property.c %D%/doctor/property.h \
	%D%/doctor/report.c %D%/doctor/report.h \
	%D%/doctor/root_cause.c %D%/doctor/root_cause.h \
	%D%/doctor/rows.h \
	%D%/doctor/rows_boot.c \
	%D%/doctor/rows_data.c \
	%D%/doctor/rows_fencing.c \
	%D%/doctor/rows_guest.c \
	%D%/doctor/rows_hosts.c \
	%D%/doctor/rows_hypervisor.c \
	%D%/doctor/rows_local.c \
	%D%/doctor/rows_mtu.c \
	%D%/doctor/rows_network.c \
	%D%/doctor/rows_next_host.c \
	%D%/doctor/rows_nodes.c \
	%D%/doctor/rows_operations.c \
	%D%/doctor/rows_pacemaker.c \
	%D%/doctor/rows_peers.c \
	%D%/doctor/rows_protection.c \
	%D%/doctor/rows_quorum.c \
	%D%/doctor/rows_remarks.c \
	%D%/doctor/rows_reports.c \
	%D%/doctor/rows_resources.c \
	%D%/doctor/rows_sbd.c \
	%D%/doctor/rows_services.c \
	%D%/doctor/rows_storage.c \
	%D%/doctor/rows_system.c \
	%D%/doctor/rows_waits.c \
	%D%/doctor/survey.c %D%/doctor/survey.h \
	%D%/estimate/cost_model.c %D%/estimate/cost_model.h \
	%D%/estimate/dialogs.c %D%/estimate/dialogs.h \
	%D%/estimate/estimate.c %D%/estimate/estimate.h \
	%D%/estimate/link_probe.c %D%/estimate/link_probe.h \
	%D%/estimate/observation.c %D%/estimate/observation.h \
	%D%/estimate/packet_ring.c %D%/estimate/packet_ring.h \
	%D%/estimate/prediction.c %D%/estimate/prediction.h \
	%D%/estimate/ram_sample.c %D%/estimate/ram_sample.h \
	%D%/operate/attach.c \
	%D%/operate/cancel.c \
	%D%/operate/cd.c \
	%D%/operate/console.c \
	%D%/operate/console_session.c %D%/operate/console_session.h \
	%D%/operate/detach.c \
	%D%/operate/device_change.c %D%/operate/device_change.h \
	%D%/operate/drain.c %D%/operate/drain.h \
	%D%/operate/drain_moves.c %D%/operate/drain_plan.c \
	%D%/operate/force_quorum.c \
	%D%/operate/grow.c %D%/operate/grow.h \
	%D%/operate/handover.c \
	%D%/operate/hotplug.c %D%/operate/hotplug.h \
	%D%/operate/move_disk.c %D%/operate/move_disk.h \
	%D%/operate/move_disk_node.c %D%/operate/move_disk_node.h \
	%D%/operate/power.c \
	%D%/operate/protect.c \
	%D%/operate/provision_hosts.c \
	%D%/operate/rebalance.c \
	%D%/operate/reboot.c \
	%D%/operate/replica_choice.c \
	%D%/operate/standby_places.c %D%/operate/standby_places.h \
	%D%/operate/upgrade.c \
	%D%/operate/upgrade_node.c %D%/operate/upgrade_node.h \
	%D%/operate/verify.c \
	%D%/adopt/adopt.c \
	%D%/adopt/adopt_plan.c %D%/adopt/adopt_plan.h \
	%D%/adopt/backing_chain.c %D%/adopt/backing_chain.h \
	%D%/adopt/pending_changes.c %D%/adopt/pending_changes.h \
	%D%/adopt/pipe_migration.c %D%/adopt/pipe_migration.h \
	%D%/adopt/ram_holder.c %D%/adopt/ram_holder.h \
	%D%/adopt/ram_stream.c %D%/adopt/ram_stream.h \
	%D%/adopt/release.c %D%/adopt/release.h \
	%D%/adopt/split_state.c %D%/adopt/split_state.h \
	%D%/adopt/transfer_back.c %D%/adopt/transfer_back.h \
	%D%/adopt/transfer_live.c %D%/adopt/transfer_live.h \
	%D%/adopt/transfer_roms.c %D%/adopt/transfer_roms.h \
	%D%/adopt/transfer_save.c %D%/adopt/transfer_save.h \
	%D%/adopt/transfer_tpm.c %D%/adopt/transfer_tpm.h \
	%D%/adopt/transfer_xml.c %D%/adopt/transfer_xml.h \
	%D%/backup/backup.c %D%/backup/backup.h \
	%D%/backup/backup_checkpoint.c %D%/backup/backup_checkpoint.h \
	%D%/backup/backup_command.c \
	%D%/backup/backup_export.c %D%/backup/backup_export.h \
	%D%/backup/backup_job.c %D%/backup/backup_job.h \
	%D%/backup/backup_label.c %D%/backup/backup_label.h \
	%D%/backup/backup_list.c %D%/backup/backup_list.h \
	%D%/backup/backup_reach.c %D%/backup/backup_reach.h \
	%D%/backup/recover.c \
	%D%/backup/restore.c %D%/backup/restore.h \
	%D%/backup/restore_command.c \
	%D%/backup/restore_plan.c %D%/backup/restore_plan.h \
	%D%/backup/restore_replicas.c %D%/backup/restore_replicas.h \
	%D%/backup/site_copy.c \
	%D%/backup/site_disks.c %D%/backup/site_disks.h \
	%D%/backup/site_promote.c \
	%D%/backup/site_setup.c \
	%D%/backup/site_ticket.c %D%/backup/site_ticket.h \
	%D%/backup/undo_point.c %D%/backup/undo_point.h \
	%D%/helper/definition_cache.c %D%/helper/definition_cache.h \
	%D%/helper/guard_dbus.c \
	%D%/helper/node_task.c \
	%D%/helper/ocf_action.c \
	%D%/helper/ocf_fallback.c %D%/helper/ocf_fallback.h \
	%D%/helper/off_verdict.c %D%/helper/off_verdict.h \
	%D%/helper/prepare_boot.c \
	%D%/helper/prepare_tpm.c \
	%D%/helper/qemu_stop.c %D%/helper/qemu_stop.h \
	%D%/helper/qualify.c \
	%D%/helper/redefined.c \
	%D%/helper/replica_store.c \
	%D%/helper/request_fencing.c \
	%D%/helper/requests.c \
	%D%/helper/store_closed.c %D%/helper/store_open.c %D%/helper/store_steps.h \
	%D%/helper/verdict.c %D%/helper/verdict.h \
	%D%/main.c
kemarictl_CFLAGS = $(AM_CFLAGS) -DKMR_PKGLIBEXECDIR='"$(pkglibexecdir)"'
kemarictl_LDADD = $(check_libs) $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS) \
	$(UUID_LIBS) $(NBD_LIBS) $(CPG_LIBS) $(QUORUM_LIBS) $(CMAP_LIBS) \
	$(GNUTLS_LIBS) -lm

reportdir = $(pkglibexecdir)
report_SCRIPTS = %D%/write-report
EXTRA_DIST += %D%/write-report.in
CLEANFILES += %D%/write-report
%D%/write-report: %D%/write-report.in Makefile
	$(AM_V_GEN)$(MKDIR_P) $(@D) && $(edit) $(srcdir)/$@.in >$@.tmp && \
	chmod 755 $@.tmp && mv $@.tmp $@

schemadir = $(pkgdatadir)
dist_schema_DATA = %D%/kemarictl.schema.json

# The domain and its checker are a library, so that their tests can link it.
check_libs = %D%/libkmrcheck.a
noinst_LIBRARIES += %D%/libkmrcheck.a
kemarid_kemarictl_libkmrcheck_a_CFLAGS = $(AM_CFLAGS)
kemarid_kemarictl_libkmrcheck_a_SOURCES = \
	%D%/disk/disk.c %D%/disk/disk.h \
	%D%/disk/domain.c %D%/disk/domain.h \
	%D%/util/error.c %D%/util/error.h \
	%D%/util/scratch.c %D%/util/scratch.h \
	%D%/check/boot_risk.c %D%/check/boot_risk.h \
	%D%/check/context.c %D%/check/context.h \
	%D%/check/device.c \
	%D%/check/device_map.c %D%/check/device_map.h \
	%D%/check/disk.c \
	%D%/check/disk_source.c \
	%D%/check/domain.c %D%/check/domain.h \
	%D%/check/edit.c %D%/check/edit.h \
	%D%/check/emulator.c %D%/check/emulator.h \
	%D%/check/finding.c %D%/check/finding.h \
	%D%/check/firmware.c \
	%D%/check/host.c \
	%D%/check/tpm.c \
	%D%/check/libvirt.c %D%/check/libvirt.h \
	%D%/check/machine.c %D%/check/parts.h
