# SPDX-License-Identifier: GPL-2.0-or-later
# RPM packaging. Create the source archive with "make dist".
Name:           kemari
Version:        0.4.0
Release:        1%{?dist}
Summary:        Fault-tolerant virtual machines on Pacemaker and Corosync
License:        GPL-2.0-or-later
URL:            file:///usr/share/doc/kemari/README.md
Source0:        %{name}-%{version}.tar.xz
ExclusiveArch:  x86_64

BuildRequires:  gcc >= 16
BuildRequires:  make
BuildRequires:  pkgconfig(glib-2.0)
BuildRequires:  pkgconfig(gnutls)
BuildRequires:  pkgconfig(jansson)
BuildRequires:  pkgconfig(libcfg)
BuildRequires:  pkgconfig(libcmap)
BuildRequires:  pkgconfig(libcpg)
BuildRequires:  pkgconfig(libnbd)
BuildRequires:  pkgconfig(libqb)
BuildRequires:  pkgconfig(libquorum)
BuildRequires:  pkgconfig(libsystemd)
BuildRequires:  pkgconfig(libtraceevent)
BuildRequires:  pkgconfig(libtracefs)
BuildRequires:  pkgconfig(libvirt)
BuildRequires:  pkgconfig(libxml-2.0)
BuildRequires:  pkgconfig(nbdkit)
BuildRequires:  pkgconfig(pacemaker-fencing)
BuildRequires:  pkgconfig(uuid)
BuildRequires:  systemd-rpm-macros

Requires:       corosync
Requires:       fence-agents-common
Requires:       iproute
Requires:       libvirt-client
Requires:       libvirt-daemon-driver-qemu
Requires:       /usr/bin/xmllint
Requires:       /usr/sbin/attrd_updater
Requires:       logrotate
Requires:       pacemaker
Requires:       qemu-img
Requires:       resource-agents
Requires:       util-linux
Requires(pre):  shadow-utils
Recommends:     ipmitool
Recommends:     (pcs or crmsh)
Recommends:     swtpm-tools

%description
Kemari keeps a virtual machine running, unnoticed by its clients, through the
failure of the host under it. A second QEMU on another node holds the guest's
last checkpoint, and resumes from there. Protected virtual machines also
need the patched emulator.

%prep
%autosetup

%build
%configure --with-systemdsystemunitdir=%{_unitdir}
%make_build

%install
%make_install
install -D -m 644 cluster-configs/kemari.conf \
    %{buildroot}%{_sysconfdir}/kemari/kemari.conf
install -D -m 644 packaging/debian/kemari.logrotate \
    %{buildroot}%{_sysconfdir}/logrotate.d/kemari
install -d %{buildroot}%{_localstatedir}/log/kemari

%check
# "make check" needs further packages. "./quickstart test" runs it.

%pre
groupadd --system --force kemari-readers

%post
%systemd_post kemarid.service kemari-mced.service kemari-overview.service kemari-backup.timer kemari-metrics.timer kemari-site.timer kemari-verify.timer
# Without verification, a takeover could expose the standby's bit rot.
[ "$1" -ne 1 ] || systemctl --no-reload enable kemari-verify.timer || :
# libvirt looks for hooks only when it starts or gets SIGHUP. An idle daemon may
# exit at any time. A reload job would then block the unit until its timeout.
for unit in libvirtd.service virtqemud.service; do
    if systemctl --quiet is-active $unit; then
        systemctl kill --kill-whom=main --signal=HUP $unit || :
    fi
done

%preun
# Without kemarictl the resource agent can't stop a guest, and Pacemaker would
# fence the node.
if [ "$1" -eq 0 ] && ls /run/kemari/*.pid >/dev/null 2>&1; then
    echo "kemari: not removed: virtual machines of Kemari run on this node" >&2
    exit 1
fi
%systemd_preun kemarid.service kemari-mced.service kemari-overview.service kemari-backup.timer kemari-metrics.timer kemari-site.timer kemari-verify.timer

%postun
%systemd_postun_with_restart kemarid.service kemari-mced.service kemari-overview.service

%files
%license COPYING
%doc %{_docdir}/kemari
%dir %{_sysconfdir}/kemari
%config(noreplace) %{_sysconfdir}/kemari/kemari.conf
%config(noreplace) %{_sysconfdir}/logrotate.d/kemari
%{_sysconfdir}/libvirt/hooks/qemu.d/kemari-guard
%{_datadir}/dbus-1/system.d/kemari-guard.conf
%{_bindir}/kemarictl
%{_sbindir}/fence_kemari
%{_sbindir}/kemari-mced
%{_sbindir}/kemari-qualify
%{_sbindir}/kemari-reserve
%{_sbindir}/kemarid
%{_libexecdir}/kemari
%{_usr}/lib/ocf/lib/kemari
%{_usr}/lib/ocf/resource.d/kemari
%{_unitdir}/kemari-mced.service
%{_unitdir}/kemari-metrics.service
%{_unitdir}/kemari-metrics.timer
%{_unitdir}/kemari-backup.service
%{_unitdir}/kemari-backup.timer
%{_unitdir}/kemari-overview.service
%{_unitdir}/kemari-site.service
%{_unitdir}/kemari-site.timer
%{_unitdir}/kemari-verify.service
%{_unitdir}/kemari-verify.timer
%{_unitdir}/kemarid.service
%{_unitdir}/run-kemari-ram.mount
%{_datadir}/bash-completion/completions/kemarictl
%{_datadir}/kemari
%{_mandir}/man5/kemari.conf.5*
%{_mandir}/man7/ocf_kemari_vm.7*
%{_mandir}/man8/fence_kemari.8*
%{_mandir}/man8/kemari-mced.8*
%{_mandir}/man8/kemari-qualify.8*
%{_mandir}/man8/kemari-reserve.8*
%{_mandir}/man8/kemarictl.8*
%{_mandir}/man8/kemarid.8*
%dir %{_localstatedir}/log/kemari

%changelog
* Tue Jan 05 2027 Kemari maintainers <maintainers@users.noreply.kemari.example> - 0.2.0-1
- See CHANGELOG.md

* Fri Jan 01 2027 Kemari maintainers <maintainers@users.noreply.kemari.example> - 0.1.0-1
- First package
