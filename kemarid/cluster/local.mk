# SPDX-License-Identifier: GPL-2.0-or-later
# The adapters for corosync and Pacemaker, and the UDP channel.
noinst_LIBRARIES += kemarid/cluster/libkmrcluster.a
kemarid_cluster_libkmrcluster_a_CFLAGS = $(AM_CFLAGS) $(XML_CFLAGS)
kemarid_cluster_libkmrcluster_a_SOURCES = \
	kemarid/cluster/attr.c kemarid/cluster/attr.h \
	kemarid/cluster/attrwatch.c kemarid/cluster/attrwatch.h \
	kemarid/cluster/cmap.c kemarid/cluster/cmap.h \
	kemarid/cluster/cpg.c kemarid/cluster/cpg.h \
	kemarid/cluster/fence_devices.c kemarid/cluster/fence_devices.h \
	kemarid/cluster/fencer_compat.h \
	kemarid/cluster/fencewatch.c kemarid/cluster/fencewatch.h \
	kemarid/cluster/hmac.c kemarid/cluster/hmac.h \
	kemarid/cluster/links.c kemarid/cluster/links.h \
	kemarid/cluster/mtu.c kemarid/cluster/mtu.h \
	kemarid/cluster/quorum.c kemarid/cluster/quorum.h \
	kemarid/cluster/udp_channel.c kemarid/cluster/udp_channel.h \
	kemarid/cluster/udp_socket.c kemarid/cluster/udp_socket.h
