# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=sh
# shellcheck disable=SC2034 # The checks use these variables.
# Each check sources this file, which changes to the top of the source tree.

: "${top_srcdir:=$(cd "$(dirname "$0")/../.." && pwd)}"
cd "$top_srcdir" || exit 99

# Prints the path of each file that is not generated. This does not use git, so
# that it also works in a release tarball.
sources()
{
    find . \( -name .git -o -name autom4te.cache -o -name build-aux \
        -o -name '_build' -o -name '_inst' -o -name '__pycache__' \
        -o -name '.deps' -o -path ./html \) -prune -o -type f \
        ! -name '*.o' ! -name '*.log' ! -name '*.trs' ! -name '*.tar.*' \
        ! -name 'configure' ! -name 'configure~' ! -name 'aclocal.m4' \
        ! -name 'Makefile' ! -name 'Makefile.in' ! -path './config.*' \
        ! -name 'stamp-h1' -print | sed 's|^\./||' | sort
}

# QEMU's style and compiler flags apply to qemu-patches/, so it is left out.
c_sources()
{
    sources | grep '\.[ch]$' | grep -v '^qemu-patches/'
}

# scripts SUFFIX INTERPRETER: prints the files whose name or "#!" line matches.
scripts()
{
    # shellcheck disable=SC2016 # awk expands it
    sources | xargs awk -v name="[.]$1\$" -v line="^#!.*($2)" \
        'FILENAME ~ name || $0 ~ line { print FILENAME } { nextfile }'
}

# Copies the paths on stdin to stdout, except for those in exempt.list and
# those that a build in the source tree has made from NAME.in.
only_new()
{
    awk 'NR == FNR { if (!/^#/) exempt[$NF]; next }
        !($0 in exempt) && system("test -e " $0 ".in")' tests/lint/exempt.list -
}

# require PROGRAM: skips the check if PROGRAM is missing.
require()
{
    if ! command -v "$1" >/dev/null 2>&1; then
        echo "$1 is not installed"
        exit 77
    fi
}

failed=0
fail()
{
    echo "$*"
    failed=1
}
