# SPDX-License-Identifier: GPL-2.0-or-later
# The simulator over kemarid/core; see tests/sim/README.md.
sim_sources = tests/sim/sim.h tests/sim/world.c tests/sim/node.c \
	tests/sim/group.c tests/sim/virt.c tests/sim/engine.c tests/sim/stream.c \
	tests/sim/operator.c tests/sim/action.c tests/sim/alone.c \
	tests/sim/replica.c tests/sim/mistakes.c \
	tests/sim/faults.c tests/sim/rules.c
noinst_PROGRAMS += tests/sim/random tests/sim/explore tests/sim/replay
tests_sim_random_SOURCES = tests/sim/random.c $(sim_sources)
tests_sim_random_LDADD = kemarid/libkmrcore.a
tests_sim_explore_SOURCES = tests/sim/explore.c $(sim_sources)
tests_sim_explore_LDADD = kemarid/libkmrcore.a
tests_sim_replay_LDADD = $(kemari_libs)
TESTS += tests/sim/check
EXTRA_DIST += tests/sim/README.md tests/sim/check tests/sim/seeds \
	tests/sim/test_simulator.py
