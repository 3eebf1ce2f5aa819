# SPDX-License-Identifier: GPL-2.0-or-later
# The cluster simulator; see tests/sim/README.md.
noinst_LIBRARIES += tests/sim/libsim.a
tests_sim_libsim_a_SOURCES = \
	tests/sim/agent.c tests/sim/agent.h \
	tests/sim/bounds.h \
	tests/sim/command.c tests/sim/command.h \
	tests/sim/corosync.c tests/sim/corosync.h \
	tests/sim/daemon.c tests/sim/daemon.h \
	tests/sim/disaster.c tests/sim/disaster.h \
	tests/sim/faults.c tests/sim/faults.h \
	tests/sim/feed.c tests/sim/feed.h \
	tests/sim/heartbeat.c tests/sim/heartbeat.h \
	tests/sim/invariants.c tests/sim/invariants.h \
	tests/sim/libvirt.c tests/sim/libvirt.h \
	tests/sim/mistakes.c tests/sim/mistakes.h \
	tests/sim/node.c tests/sim/node.h \
	tests/sim/nonpromotable.c tests/sim/nonpromotable.h \
	tests/sim/pacemaker.c tests/sim/pacemaker.h \
	tests/sim/postcopy.c tests/sim/postcopy.h \
	tests/sim/qemu.c tests/sim/qemu.h \
	tests/sim/qmp.c tests/sim/qmp.h \
	tests/sim/receive.c tests/sim/receive.h \
	tests/sim/replica.c tests/sim/replica.h \
	tests/sim/rng.c tests/sim/rng.h \
	tests/sim/scheduler.c tests/sim/scheduler.h \
	tests/sim/script.h \
	tests/sim/stall.c tests/sim/stall.h \
	tests/sim/stream.c tests/sim/stream.h \
	tests/sim/trace.c tests/sim/trace.h \
	tests/sim/world.c tests/sim/world.h
sim_libs = tests/sim/libsim.a kemarid/libkmrcore.a

noinst_PROGRAMS += tests/sim/random tests/sim/explore tests/sim/replay
tests_sim_random_LDADD = $(sim_libs)
tests_sim_explore_LDADD = $(sim_libs)
tests_sim_replay_LDADD = $(kemari_libs)

# The hosts for tests/component/test_scheduler.py
noinst_PROGRAMS += tests/sim/hosts
tests_sim_hosts_SOURCES = tests/sim/hosts.c kemarid/daemon/demote_stop_intent.c
tests_sim_hosts_CFLAGS = $(AM_CFLAGS) $(ALL_LIB_CFLAGS)
tests_sim_hosts_LDADD = tests/sim/libsim.a $(kemari_libs)

# kemarictl and the scheduler for tests/component/test_guard.py
noinst_PROGRAMS += tests/sim/commands
tests_sim_commands_CFLAGS = $(AM_CFLAGS) $(ALL_LIB_CFLAGS)
tests_sim_commands_LDADD = $(kemarictl_OBJECTS) $(kemarictl_LDADD)
tests_sim_commands_DEPENDENCIES = kemarictl$(EXEEXT)
tests_sim_commands_LDFLAGS = $(AM_LDFLAGS) \
	-Wl,--wrap=main,--wrap=kmr_child_run,--wrap=kmr_child_start \
	-Wl,--wrap=kmr_ipc_call,--wrap=kmr_ctl_judge_plan \
	-Wl,--wrap=kmr_ctl_rule_boot,--wrap=kmr_ctl_rule_bystanders \
	-Wl,--wrap=kmr_ctl_rule_data,--wrap=kmr_ctl_rule_move \
	-Wl,--wrap=kmr_ctl_rule_nodes,--wrap=kmr_ctl_rule_unique

# It is loaded into a program that has no sanitizer, so it gets no CFLAGS.
tests/sim/fork_server.so: tests/sim/fork_server.c
	$(AM_V_CC)$(MKDIR_P) $(@D) && \
	$(CC) -shared -fPIC -o $@ $(srcdir)/tests/sim/fork_server.c
EXTRA_tests_sim_commands_DEPENDENCIES = tests/sim/fork_server.so
EXTRA_DIST += tests/sim/fork_server.c
CLEANFILES += tests/sim/fork_server.so

# This program needs other bounds, so it compiles the models again.
noinst_PROGRAMS += tests/sim/site
tests_sim_site_SOURCES = tests/sim/site.c $(tests_sim_libsim_a_SOURCES)
tests_sim_site_CPPFLAGS = $(AM_CPPFLAGS) -DSIM_SITE
tests_sim_site_LDADD = kemarid/libkmrcore.a

TESTS += tests/sim/check
EXTRA_DIST += tests/sim/README.md tests/sim/check tests/sim/seeds \
	tests/sim/test_simulator.py
