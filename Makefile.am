# SPDX-License-Identifier: GPL-2.0-or-later
#
# One Makefile for the whole tree. Each component adds to the lists below in
# its own fragment (*.mk); what they share is set here, once.

ACLOCAL_AMFLAGS =
ARFLAGS = cr
AM_CPPFLAGS = -D_GNU_SOURCE -I$(top_srcdir)/kemarid -I$(top_srcdir) \
	$(GLIB_CFLAGS) $(ALL_LIB_CFLAGS) $(CMOCKA_CFLAGS) \
	-DKMR_SYSCONFDIR='"$(sysconfdir)"' \
	-DKMR_LOCALSTATEDIR='"$(localstatedir)"' \
	-DKMR_EMULATOR='"$(libexecdir)/kemari/qemu-system-x86_64"'
AM_CFLAGS = $(KMR_CFLAGS)
AM_LDFLAGS = $(KMR_LDFLAGS)

bin_PROGRAMS =
sbin_PROGRAMS =
noinst_PROGRAMS =
noinst_LIBRARIES =
check_PROGRAMS =
check_SCRIPTS =
TESTS =
CLEANFILES =
BUILT_SOURCES =
dist_man_MANS =
man_MANS =

EXTRA_DIST = .ci .clang-format .flake8 CHANGELOG.md CONTRIBUTING.md COPYING \
	README.md SECURITY.md autogen.sh docs kemarid/README.md \
	kemarid/kemarictl/backup/README.md mce-monitor/README.md \
	packages.list packaging qemu-patches quickstart

# The page needs npm, so cockpit/build builds it, and not make.
EXTRA_DIST += cockpit

# make builds nothing in these directories, so they are distributed whole.
EXTRA_DIST += tests/bench tests/cluster tests/component tests/engine \
	tests/formats tests/fuzz tests/guest tests/harness tests/kmrtest tests/lab \
	tests/model tests/system tests/tools
EXTRA_DIST += tests/README.md tests/campaigns.list tests/conftest.py \
	tests/expected-skips tests/gate.list tests/pytest.ini tests/sandbox

# Programs that pytest runs are noinst_PROGRAMS, so that no test calls make.
# Programs in a fragment name their libraries themselves, as in
#   kemarid_LDADD = $(QB_LIBS) $(CPG_LIBS)
# with the names that PKG_CHECK_MODULES in configure.ac gives.

# These are the layers below kemarid/, from the highest to the lowest.
kemari_libs = \
	kemarid/state/libkmrstate.a \
	kemarid/hypervisor/libkmrhypervisor.a \
	kemarid/cluster/libkmrcluster.a \
	kemarid/storage/libkmrstorage.a \
	kemarid/common/libkmrcommon.a \
	kemarid/libkmrcore.a \
	$(QB_LIBS) $(GLIB_LIBS) -lpthread

include kemarid/common/local.mk
include kemarid/storage/local.mk
include kemarid/cluster/local.mk
include kemarid/hypervisor/local.mk
include kemarid/state/local.mk
include kemarid/hypervisor/devices.mk
include kemarid/local.mk
include kemarid/kemarictl/local.mk
include mce-monitor/local.mk
include tests/lint/local.mk
include tests/sim/local.mk
include tests/unit/local.mk
include tests/mced/local.mk
include resource-agents/local.mk
include cluster-configs/local.mk
include fence/local.mk
include qualify/local.mk
include tests/check/local.mk
include tests/coverage/local.mk
include docs/local.mk
include docs/man/local.mk

# The checks run in the build directory, with these variables.
AM_TESTS_ENVIRONMENT = \
	top_srcdir='$(abs_top_srcdir)'; export top_srcdir; \
	top_builddir='$(abs_top_builddir)'; export top_builddir; \
	SHELLCHECK='$(SHELLCHECK)'; export SHELLCHECK; \
	CLANG_FORMAT='$(CLANG_FORMAT)'; export CLANG_FORMAT; \
	FLAKE8='$(FLAKE8)'; export FLAKE8; \
	CC='$(CC)'; export CC; \
	CHECK_CPPFLAGS='-DHAVE_CONFIG_H -D_GNU_SOURCE -I$(abs_top_builddir) -I$(abs_top_srcdir)/kemarid -I$(abs_top_srcdir) $(ALL_LIB_CFLAGS)'; \
	export CHECK_CPPFLAGS; \
	PROGRAMS='$(bin_PROGRAMS) $(sbin_PROGRAMS)'; export PROGRAMS;

ALL_LIB_CFLAGS = $(CPG_CFLAGS) $(QUORUM_CFLAGS) $(CMAP_CFLAGS) $(QB_CFLAGS) \
	$(LIBVIRT_CFLAGS) $(XML_CFLAGS) $(JANSSON_CFLAGS) $(UUID_CFLAGS) \
	$(FENCING_CFLAGS) $(TRACE_CFLAGS) $(SYSTEMD_CFLAGS) $(NBD_CFLAGS) \
	$(GNUTLS_CFLAGS)

AM_DISTCHECK_CONFIGURE_FLAGS = --enable-werror

# make also copies each EXTRA_DIST directory from the build tree, including the
# files that tests have left there.
dist-hook:
	find $(distdir) \( -name '*.log' -o -name '*.trs' \) -exec rm -f {} +
	find $(distdir) -name __pycache__ -prune -exec rm -rf {} +

# Text with @...@ becomes the installed file.
edit = $(SED) \
	-e 's|@PACKAGE_VERSION[@]|$(PACKAGE_VERSION)|g' \
	-e 's|@bindir[@]|$(bindir)|g' \
	-e 's|@sbindir[@]|$(sbindir)|g' \
	-e 's|@sysconfdir[@]|$(sysconfdir)|g' \
	-e 's|@localstatedir[@]|$(localstatedir)|g' \
	-e 's|@libexecdir[@]|$(libexecdir)|g' \
	-e 's|@localstatedir[@]|$(localstatedir)|g' \
	-e 's|@ocfdir[@]|$(ocfdir)|g'
