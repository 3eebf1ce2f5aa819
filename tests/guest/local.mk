# SPDX-License-Identifier: GPL-2.0-or-later
# This builds the client, and the workload for the client's tests.
# tests/guest/build links a static workload for the guest.
noinst_PROGRAMS += tests/guest/client tests/guest/workload

tests_guest_client_SOURCES = tests/guest/client.c tests/guest/client.h \
	tests/guest/client_blackout.c tests/guest/client_link.c \
	tests/guest/client_report.c tests/guest/client_verify.c \
	tests/guest/workload_protocol.h

tests_guest_workload_SOURCES = tests/guest/workload.c \
	tests/guest/workload_protocol.h \
	tests/guest/workload_boot.c tests/guest/workload_cd.c \
	tests/guest/workload_clock.c \
	tests/guest/workload_device.c tests/guest/workload_disk.c \
	tests/guest/workload.h tests/guest/workload_meter.c \
	tests/guest/workload_load.c tests/guest/workload_port.c \
	tests/guest/workload_power.c
tests_guest_workload_CFLAGS = $(AM_CFLAGS) -pthread
tests_guest_workload_LDFLAGS = $(AM_LDFLAGS) -pthread

EXTRA_DIST += tests/guest/README.md tests/guest/build tests/guest/debian \
	tests/guest/kernel.sh tests/guest/fault_proxy.py \
	tests/guest/test_client.py
