# SPDX-License-Identifier: GPL-2.0-or-later
# The adapters for libvirt, QMP, domain XML, TAP devices and bridges.
noinst_LIBRARIES += kemarid/hypervisor/libkmrhypervisor.a
kemarid_hypervisor_libkmrhypervisor_a_CFLAGS = $(AM_CFLAGS)
kemarid_hypervisor_libkmrhypervisor_a_SOURCES = \
	kemarid/hypervisor/bridge.c kemarid/hypervisor/bridge.h \
	kemarid/hypervisor/devices.c kemarid/hypervisor/devices.h \
	kemarid/hypervisor/domfile_guard.c kemarid/hypervisor/domfile_guard.h \
	kemarid/hypervisor/domxml.c kemarid/hypervisor/domxml.h \
	kemarid/hypervisor/domxml_backends.c \
	kemarid/hypervisor/domxml_backends.h \
	kemarid/hypervisor/domxml_derive.c \
	kemarid/hypervisor/domxml_disks.c kemarid/hypervisor/domxml_disks.h \
	kemarid/hypervisor/domxml_roms.c kemarid/hypervisor/domxml_roms.h \
	kemarid/hypervisor/domxml_tpm.c kemarid/hypervisor/domxml_tpm.h \
	kemarid/hypervisor/guest_ram.c kemarid/hypervisor/guest_ram.h \
	kemarid/hypervisor/hw_usage.c kemarid/hypervisor/hw_usage.h \
	kemarid/hypervisor/live_domain.c kemarid/hypervisor/live_domain.h \
	kemarid/hypervisor/macvtap.c kemarid/hypervisor/macvtap.h \
	kemarid/hypervisor/memory_use.c kemarid/hypervisor/memory_use.h \
	kemarid/hypervisor/ovs.c kemarid/hypervisor/ovs.h \
	kemarid/hypervisor/port_data.c kemarid/hypervisor/port_data.h \
	kemarid/hypervisor/qmp.c kemarid/hypervisor/qmp.h \
	kemarid/hypervisor/qmp_client.c kemarid/hypervisor/qmp_client.h \
	kemarid/hypervisor/qmp_event.c kemarid/hypervisor/qmp_event.h \
	kemarid/hypervisor/qomwalk.c kemarid/hypervisor/qomwalk.h \
	kemarid/hypervisor/stream_address.c \
	kemarid/hypervisor/stream_address.h \
	kemarid/hypervisor/saved_state.c kemarid/hypervisor/saved_state.h \
	kemarid/hypervisor/smc.c kemarid/hypervisor/smc.h \
	kemarid/hypervisor/stp.c kemarid/hypervisor/stp.h \
	kemarid/hypervisor/streamkey.c kemarid/hypervisor/streamkey.h \
	kemarid/hypervisor/taps.c kemarid/hypervisor/taps.h \
	kemarid/hypervisor/virt.c kemarid/hypervisor/virt.h \
	kemarid/hypervisor/virt_loop.c kemarid/hypervisor/virt_loop.h \
	kemarid/hypervisor/virt_priv.h \
	kemarid/hypervisor/virt_worker.c \
	kemarid/hypervisor/xmltree.c kemarid/hypervisor/xmltree.h
