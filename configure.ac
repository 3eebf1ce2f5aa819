# SPDX-License-Identifier: GPL-2.0-or-later
AC_PREREQ([2.71])
AC_INIT([kemari], [0.4.0])
AC_CONFIG_SRCDIR([resource-agents/vm.in])
AC_CONFIG_AUX_DIR([build-aux])
AC_CONFIG_HEADERS([config.h])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects tar-pax dist-xz no-dist-gzip
                  -Wall -Wno-portability parallel-tests])
AM_SILENT_RULES([yes])

AC_USE_SYSTEM_EXTENSIONS
AC_PROG_CC
AM_PROG_AR
AC_PROG_RANLIB
AC_PROG_SED
AC_PROG_MKDIR_P
PKG_PROG_PKG_CONFIG
AC_COMPILE_IFELSE([AC_LANG_SOURCE([[char gcc_16[__GNUC__ >= 16 ? 1 : -1];]])],
                  [], [AC_MSG_ERROR([GCC 16 or later is required; set CC])])
AC_CHECK_HEADERS([linux/if_tun.h sys/signalfd.h], [],
                 [AC_MSG_ERROR([the Linux kernel headers are required])])

# Libraries
PKG_CHECK_MODULES([CPG], [libcpg >= 3.1])
PKG_CHECK_MODULES([QUORUM], [libquorum >= 3.1])
PKG_CHECK_MODULES([CMAP], [libcmap >= 3.1 libcfg >= 3.1.1])
PKG_CHECK_MODULES([QB], [libqb >= 2.0.3])
PKG_CHECK_MODULES([GLIB], [glib-2.0 >= 2.68])
PKG_CHECK_MODULES([LIBVIRT], [libvirt >= 9.0 libvirt-qemu >= 9.0])
PKG_CHECK_MODULES([XML], [libxml-2.0 >= 2.9])
PKG_CHECK_MODULES([JANSSON], [jansson >= 2.10])
PKG_CHECK_MODULES([UUID], [uuid])
# An untested major release of Pacemaker might send no fencing notifications.
PKG_CHECK_MODULES([FENCING], [pacemaker-fencing >= 2.1 pacemaker-fencing < 4
                              glib-2.0 libxml-2.0])
PKG_CHECK_MODULES([GNUTLS], [gnutls >= 3.6])
PKG_CHECK_MODULES([NBD], [libnbd >= 1.14])
PKG_CHECK_MODULES([NBDKIT], [nbdkit >= 1.24])
PKG_CHECK_MODULES([SYSTEMD], [libsystemd])
PKG_CHECK_MODULES([TRACE], [libtracefs >= 1.6 libtraceevent >= 1.7])
PKG_CHECK_MODULES([CMOCKA], [cmocka >= 1.1], [have_cmocka=yes],
                  [have_cmocka=no])
AM_CONDITIONAL([HAVE_CMOCKA], [test "x$have_cmocka" = xyes])

# Installation directories
AC_ARG_WITH([ocfdir],
            [AS_HELP_STRING([--with-ocfdir=DIR],
                            [OCF root directory (default: ${prefix}/lib/ocf)])],
            [ocfdir=$withval], [ocfdir='${prefix}/lib/ocf'])
AC_SUBST([ocfdir])
AC_ARG_WITH([systemdsystemunitdir],
            [AS_HELP_STRING([--with-systemdsystemunitdir=DIR],
                            [systemd unit directory (default: ${prefix}/lib/systemd/system)])],
            [systemdsystemunitdir=$withval],
            [systemdsystemunitdir='${prefix}/lib/systemd/system'])
AC_SUBST([systemdsystemunitdir])

# Without -fzero-init-padding-bits, { 0 } clears only a union's first member.
KMR_CFLAGS="m4_normalize([-std=gnu23 -Wall -Wextra -Wshadow -Wmissing-prototypes
    -Wpointer-arith -Wwrite-strings -Wformat=2 -Wundef -Wvla
    -fno-strict-aliasing -fstack-protector-strong -fstack-clash-protection
    -fcf-protection -fPIE -fzero-init-padding-bits=all])"
# Not every GCC asks for a build ID, by which debuggers find the symbols.
KMR_LDFLAGS="-pie -Wl,-z,relro,-z,now,-z,noexecstack,--as-needed,--build-id"
AC_ARG_ENABLE([werror],
              [AS_HELP_STRING([--enable-werror], [warnings are errors])],
              [], [enable_werror=no])
AS_IF([test "x$enable_werror" = xyes], [KMR_CFLAGS="$KMR_CFLAGS -Werror"])
AC_ARG_ENABLE([sanitizers],
              [AS_HELP_STRING([--enable-sanitizers],
                              [address and undefined-behaviour sanitizers])],
              [], [enable_sanitizers=no])
AS_IF([test "x$enable_sanitizers" = xyes],
      [KMR_CFLAGS="$KMR_CFLAGS -fsanitize=address,undefined"
       KMR_CFLAGS="$KMR_CFLAGS -fno-sanitize-recover=undefined"
       KMR_LDFLAGS="$KMR_LDFLAGS -fsanitize=address,undefined"],
      [AS_CASE([" $CFLAGS $CPPFLAGS "],
               [*" -O0 "*|*_FORTIFY_SOURCE*], [],
               [KMR_CFLAGS="$KMR_CFLAGS -D_FORTIFY_SOURCE=2"])])
AC_ARG_ENABLE([coverage],
              [AS_HELP_STRING([--enable-coverage],
                              [line coverage with gcov, for tests only])],
              [], [enable_coverage=no])
AM_CONDITIONAL([COVERAGE], [test "x$enable_coverage" = xyes])
AC_SUBST([KMR_CFLAGS])
AC_SUBST([KMR_LDFLAGS])

# "make check" skips a linter that is not installed.
AC_ARG_VAR([SHELLCHECK], [path of shellcheck])
AC_PATH_PROG([SHELLCHECK], [shellcheck])
AC_ARG_VAR([CLANG_FORMAT], [path of clang-format])
AC_PATH_PROG([CLANG_FORMAT], [clang-format])
AC_ARG_VAR([FLAKE8], [path of flake8])
AC_PATH_PROG([FLAKE8], [flake8])
AC_ARG_VAR([SPHINX_BUILD], [path of sphinx-build, for "make html"])
AC_PATH_PROG([SPHINX_BUILD], [sphinx-build], [sphinx-build])

AC_CONFIG_FILES([Makefile])
AC_OUTPUT

AC_MSG_NOTICE([
    kemari $PACKAGE_VERSION
    prefix          $prefix
    OCF agents in   $ocfdir/resource.d/kemari
    unit tests      $have_cmocka (cmocka)
    sanitizers      $enable_sanitizers
    coverage        $enable_coverage
])
