# SPDX-License-Identifier: GPL-2.0-or-later
# Builds kemarictl. Automake replaces %D% with this directory.
bin_PROGRAMS += kemarictl
kemarictl_SOURCES = \
	%D%/adopt.c %D%/adopt.h \
	%D%/adopt_plan.c %D%/adopt_plan.h \
	%D%/backup.c %D%/backup.h \
	%D%/backup_job.c %D%/backup_job.h \
	%D%/backup_stopped.c %D%/backup_stopped.h \
	%D%/backup_store.c %D%/backup_store.h \
	%D%/cd.c %D%/cd.h \
	%D%/check.c %D%/check.h \
	%D%/cib.c %D%/cib.h \
	%D%/client.c %D%/client.h \
	%D%/command.c %D%/command.h \
	%D%/convert.c %D%/convert.h \
	%D%/daemon_commands.c %D%/daemon_commands.h \
	%D%/define.c %D%/define.h \
	%D%/definition.c %D%/definition.h \
	%D%/definition_cache.c %D%/definition_cache.h \
	%D%/definition_conflict.c %D%/definition_conflict.h \
	%D%/definition_file.c %D%/definition_file.h \
	%D%/definition_pin.c %D%/definition_pin.h \
	%D%/device_change.c %D%/device_change.h \
	%D%/devices.c %D%/devices.h \
	%D%/diagnosis.c %D%/diagnosis.h \
	%D%/disk_copy.c %D%/disk_copy.h \
	%D%/doctor.c %D%/doctor.h \
	%D%/doctor_network.c %D%/doctor_network.h \
	%D%/doctor_node.c %D%/doctor_node.h \
	%D%/doctor_quorum.c %D%/doctor_quorum.h \
	%D%/doctor_resources.c %D%/doctor_resources.h \
	%D%/domains.c %D%/domains.h \
	%D%/drain.c %D%/drain.h \
	%D%/error.c %D%/error.h \
	%D%/events.c %D%/events.h \
	%D%/free_space.c %D%/free_space.h \
	%D%/grow.c %D%/grow.h \
	%D%/guard.c %D%/guard.h \
	%D%/guard_dbus.c %D%/guard_dbus.h \
	%D%/health.c %D%/health.h \
	%D%/host_loss.c %D%/host_loss.h \
	%D%/hosts.c %D%/hosts.h \
	%D%/hotplug.c %D%/hotplug.h \
	%D%/image_size.c %D%/image_size.h \
	%D%/import.c %D%/import.h \
	%D%/incident.c %D%/incident.h \
	%D%/incident_json.c %D%/incident_json.h \
	%D%/json.h \
	%D%/last_backup.c %D%/last_backup.h \
	%D%/local_domain.c %D%/local_domain.h \
	%D%/lock.c %D%/lock.h \
	%D%/main.c \
	%D%/metrics.c %D%/metrics.h \
	%D%/node_task.c %D%/node_task.h \
	%D%/nodes.c %D%/nodes.h \
	%D%/ocf_action.c %D%/ocf_action.h \
	%D%/options.c %D%/options.h \
	%D%/output.c %D%/output.h \
	%D%/overview.c %D%/overview.h \
	%D%/pacemaker.c %D%/pacemaker.h \
	%D%/pair_status.c %D%/pair_status.h \
	%D%/pair_wait.c %D%/pair_wait.h \
	%D%/prepare_boot.c %D%/prepare_boot.h \
	%D%/prepare_tpm.c %D%/prepare_tpm.h \
	%D%/program.c %D%/program.h \
	%D%/protect.c %D%/protect.h \
	%D%/provision.c %D%/provision.h \
	%D%/provision_node.c %D%/provision_node.h \
	%D%/qualify.c %D%/qualify.h \
	%D%/rbd_source.c %D%/rbd_source.h \
	%D%/rebalance.c %D%/rebalance.h \
	%D%/release.c %D%/release.h \
	%D%/replica_images.c %D%/replica_images.h \
	%D%/replica_store.c %D%/replica_store.h \
	%D%/report.c %D%/report.h \
	%D%/reset.c %D%/reset.h \
	%D%/restore.c %D%/restore.h \
	%D%/restore_image.c %D%/restore_image.h \
	%D%/settings.c %D%/settings.h \
	%D%/site.c %D%/site.h \
	%D%/site_copy.c %D%/site_copy.h \
	%D%/site_promote.c %D%/site_promote.h \
	%D%/site_record.c %D%/site_record.h \
	%D%/site_ticket.c %D%/site_ticket.h \
	%D%/status.c %D%/status.h \
	%D%/streams.c %D%/streams.h \
	%D%/summary.c %D%/summary.h \
	%D%/swtpm.c %D%/swtpm.h \
	%D%/timestamp.c %D%/timestamp.h \
	%D%/tpm_image.c %D%/tpm_image.h \
	%D%/transfer.c %D%/transfer.h \
	%D%/transfer_roms.c %D%/transfer_roms.h \
	%D%/transfer_save.c %D%/transfer_save.h \
	%D%/transfer_tpm.c %D%/transfer_tpm.h \
	%D%/transfer_xml.c %D%/transfer_xml.h \
	%D%/upgrade.c %D%/upgrade.h \
	%D%/upgrade_node.c %D%/upgrade_node.h \
	%D%/verify.c %D%/verify.h \
	%D%/vm_resource.c %D%/vm_resource.h
kemarictl_CFLAGS = $(AM_CFLAGS) -DKMR_PKGLIBEXECDIR='"$(pkglibexecdir)"'
kemarictl_LDADD = $(check_libs) $(kemari_libs) $(XML_LIBS) $(JANSSON_LIBS) \
	$(UUID_LIBS) $(NBD_LIBS) $(CPG_LIBS) $(QUORUM_LIBS) $(CMAP_LIBS) \
	$(GNUTLS_LIBS)

reportdir = $(pkglibexecdir)
report_SCRIPTS = %D%/write-report
EXTRA_DIST += %D%/write-report.in
CLEANFILES += %D%/write-report
%D%/write-report: %D%/write-report.in Makefile
	$(AM_V_GEN)$(MKDIR_P) $(@D) && $(edit) $(srcdir)/$@.in >$@.tmp && \
	chmod 755 $@.tmp && mv $@.tmp $@

schemadir = $(pkgdatadir)
dist_schema_DATA = %D%/kemarictl.schema.json

# The domain checker is a library, so that its tests can link it.
check_libs = %D%/libkmrcheck.a
noinst_LIBRARIES += %D%/libkmrcheck.a
kemarid_kemarictl_libkmrcheck_a_CFLAGS = $(AM_CFLAGS)
kemarid_kemarictl_libkmrcheck_a_SOURCES = \
	%D%/check/boot_risk.c %D%/check/boot_risk.h \
	%D%/check/context.c %D%/check/context.h \
	%D%/check/device.c %D%/check/device.h \
	%D%/check/device_map.c %D%/check/device_map.h \
	%D%/check/disk.c %D%/check/disk.h \
	%D%/check/disk_source.c %D%/check/disk_source.h \
	%D%/check/domain.c %D%/check/domain.h \
	%D%/check/edit.c %D%/check/edit.h \
	%D%/check/emulator.c %D%/check/emulator.h \
	%D%/check/finding.c %D%/check/finding.h \
	%D%/check/firmware.c %D%/check/firmware.h \
	%D%/check/host.c %D%/check/host.h \
	%D%/check/tpm.c %D%/check/tpm.h \
	%D%/check/libvirt.c %D%/check/libvirt.h \
	%D%/check/machine.c %D%/check/machine.h
