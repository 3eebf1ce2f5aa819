# SPDX-License-Identifier: GPL-2.0-or-later
# The state files, the event log, the history and the flight recorder.
noinst_LIBRARIES += kemarid/state/libkmrstate.a
kemarid_state_libkmrstate_a_CFLAGS = $(AM_CFLAGS)
kemarid_state_libkmrstate_a_SOURCES = \
	kemarid/state/eventlog.c kemarid/state/eventlog.h \
	kemarid/state/history_line.c kemarid/state/history_line.h \
	kemarid/state/history_store.c kemarid/state/history_store.h \
	kemarid/state/recorder.c kemarid/state/recorder.h \
	kemarid/state/replicajson.c kemarid/state/replicajson.h \
	kemarid/state/reserve.c kemarid/state/reserve.h \
	kemarid/state/statefile.c kemarid/state/statefile.h \
	kemarid/state/stateformat.c kemarid/state/stateformat.h
