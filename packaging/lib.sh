# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=bash
# Sourced by build and build-qemu, and by tests/system; $top is the tree.
: "${top:?}"

say()
{
    printf '%(%H:%M:%S)T packages: %s\n' -1 "$*" >&2
}

die()
{
    printf '%s: %s\n' "$(basename "$0")" "$*" >&2
    exit 1
}

machine_release()
{
    # shellcheck source=/dev/null
    (. /etc/os-release && echo "${VERSION_CODENAME:-}")
}

# ---- clean roots take their packages from where this machine takes its own

# A line for apt's sources: RELEASE[-SUFFIX], from the mirror that this
# machine's configuration names for its own release.
mirror_line()
{
    local own mirror keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    own=$(machine_release)
    mirror=$(apt-get --print-uris update 2>/dev/null | sed -n \
        "s|^'\\([^']*\\)/dists/$own/\\(In\\)\\{0,1\\}Release'.*|\\1|p" |
        head -n 1)
    [ -n "$mirror" ] || die "no mirror for $own in apt's configuration"
    printf 'deb [signed-by=%s] %s %s main\n' "$keyring" "$mirror" "$1"
}

# What apt has to know of this machine's way to the mirror: proxies and such.
machine_apt_settings()
{
    apt-config dump --no-empty --format '%F "%v";%n' | grep -E \
        '^Acquire::(http|https|ftp|Retries)' || :
}

# ---- building

# The time of the newest file of the tree $top: the same tree gives the same
# version, and a later one a higher version.
tree_time()
{
    find "$top" -name .git -prune -o -type f -printf '%T@\n' | sort -n |
        tail -n 1 | cut -d. -f1
}

tree_version()
{
    printf '%s~%s\n' "$(sed -n 's/^AC_INIT(\[kemari\], \[\(.*\)\])$/\1/p' \
        "$top/configure.ac")" "$(date -u -d "@$(tree_time)" +%Y%m%d%H%M%S)"
}

# write_changelog DEBIAN VERSION
write_changelog()
{
    local source maintainer
    source=$(sed -n 's/^Source: //p' "$1/control")
    maintainer=$(sed -n 's/^Maintainer: //p' "$1/control")
    cat >"$1/changelog" <<TEXT
$source ($2) unstable; urgency=medium

  * Made from the source tree by packaging/build; see CHANGELOG.md.

 -- $maintainer  $(date -u -R -d "@$(tree_time)")
TEXT
}

# build_in_root RELEASE DIR COMMAND: COMMAND is run in DIR/source, in a clean
# root that has what its debian/control names and nothing else. What it leaves
# in DIR comes back.
# shellcheck disable=SC2016 # mmdebstrap's hooks have an argument
build_in_root()
{
    local release=$1 dir=$2 needs setup
    setup=$(mktemp -d "$dir/setup.XXXXXX")
    mirror_line "$release" >"$setup/sources.list"
    machine_apt_settings >"$setup/apt.conf"
    needs=$(sed -n '/^Build-Depends:/,/^[^ ]/s/^ \([a-z0-9.+-]*\).*,$/\1/p' \
        "$dir/source/debian/control" | sed 's/^debhelper-compat$/debhelper/' |
        paste -sd,)
    printf '#!/bin/sh\ncd /build/source && %s\n' "$3" >"$setup/command"
    chmod 755 "$setup/command"
    say "making a clean root of $release, and building there"
    mmdebstrap --quiet --mode=root --variant=buildd --format=null \
        --aptopt="$setup/apt.conf" --dpkgopt='force-unsafe-io' \
        --include="$needs" \
        --customize-hook='mkdir "$1/build"' \
        --customize-hook="sync-in $dir /build" \
        --customize-hook="chroot \"\$1\" \"/build/${setup##*/}/command\"" \
        --customize-hook='rm -r "$1/build/source"' \
        --customize-hook="sync-out /build $dir" \
        "$release" /dev/null "$setup/sources.list"
}
