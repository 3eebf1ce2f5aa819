# SPDX-License-Identifier: GPL-2.0-or-later
# Examples to start from, each checked offline; included by Makefile.am.
kemariexamplesdir = $(docdir)/cluster-configs
dist_kemariexamples_DATA = cluster-configs/README.md \
	cluster-configs/corosync.conf cluster-configs/drbd-vm0.res \
	cluster-configs/grafana-dashboard.json cluster-configs/kemari.conf \
	cluster-configs/prometheus-rules.yml cluster-configs/vm0.xml
dist_kemariexamples_SCRIPTS = cluster-configs/pcs-setup cluster-configs/pcs-drbd \
	cluster-configs/pcs-fencing-topology cluster-configs/smc-eid \
	cluster-configs/notify-email cluster-configs/notify-webhook

systemd_units = cluster-configs/kemarid.service \
	cluster-configs/kemari-backup.service \
	cluster-configs/kemari-mced.service \
	cluster-configs/kemari-metrics.service \
	cluster-configs/kemari-overview.service \
	cluster-configs/kemari-site.service \
	cluster-configs/kemari-verify.service
nodist_systemdsystemunit_DATA = $(systemd_units)
dist_systemdsystemunit_DATA = cluster-configs/kemari-metrics.timer \
	cluster-configs/kemari-backup.timer \
	cluster-configs/kemari-site.timer \
	cluster-configs/kemari-verify.timer \
	cluster-configs/run-kemari-ram.mount
EXTRA_DIST += cluster-configs/kemarid.service.in \
	cluster-configs/kemari-backup.service.in \
	cluster-configs/kemari-mced.service.in \
	cluster-configs/kemari-overview.service.in \
	cluster-configs/kemari-site.service.in \
	cluster-configs/kemari-verify.service.in \
	cluster-configs/kemari-metrics.service.in \
	cluster-configs/kemarictl.bash-completion
CLEANFILES += $(systemd_units)

$(systemd_units) $(libvirthook_SCRIPTS) $(dbuspolicy_DATA): Makefile
	$(AM_V_GEN)$(MKDIR_P) $(@D) && \
	$(edit) $(srcdir)/$@.in >$@.tmp && mv $@.tmp $@
cluster-configs/kemarid.service: cluster-configs/kemarid.service.in
cluster-configs/kemari-backup.service: cluster-configs/kemari-backup.service.in
cluster-configs/kemari-mced.service: cluster-configs/kemari-mced.service.in
cluster-configs/kemari-metrics.service: cluster-configs/kemari-metrics.service.in
cluster-configs/kemari-overview.service: cluster-configs/kemari-overview.service.in
cluster-configs/kemari-site.service: cluster-configs/kemari-site.service.in
cluster-configs/kemari-verify.service: cluster-configs/kemari-verify.service.in

EXTRA_DIST += cluster-configs/ansible

libvirthookdir = $(sysconfdir)/libvirt/hooks/qemu.d
libvirthook_SCRIPTS = cluster-configs/kemari-guard
dbuspolicydir = $(datadir)/dbus-1/system.d
dbuspolicy_DATA = cluster-configs/kemari-guard.conf
EXTRA_DIST += cluster-configs/kemari-guard.in cluster-configs/kemari-guard.conf.in
CLEANFILES += $(libvirthook_SCRIPTS) $(dbuspolicy_DATA)
cluster-configs/kemari-guard: cluster-configs/kemari-guard.in
cluster-configs/kemari-guard.conf: cluster-configs/kemari-guard.conf.in

completiondir = $(datadir)/bash-completion/completions
install-data-hook:
	cd $(srcdir)/cluster-configs && find ansible -type f | \
	while read -r file; do \
		$(MKDIR_P) '$(DESTDIR)$(pkgdatadir)'/"$${file%/*}" && \
		$(INSTALL_DATA) "$$file" '$(DESTDIR)$(pkgdatadir)'/"$$file" || exit; \
	done
	$(MKDIR_P) '$(DESTDIR)$(completiondir)'
	$(INSTALL_DATA) $(srcdir)/cluster-configs/kemarictl.bash-completion \
		'$(DESTDIR)$(completiondir)/kemarictl'
uninstall-hook:
	rm -rf '$(DESTDIR)$(pkgdatadir)/ansible'
	rm -f '$(DESTDIR)$(completiondir)/kemarictl'
