# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=bash
# Helpers for the scripts here and in tests/system. The caller sets $top to the
# root of the source tree.
: "${top:?}"

progress()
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

# ---- Chroots use the host's package mirror

# mirror_line SUITE: prints a sources.list entry for the host's mirror.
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

# Prints the host's network settings for apt, such as proxies.
machine_apt_settings()
{
    apt-config dump --no-empty --format '%F "%v";%n' | grep -E \
        '^Acquire::(http|https|ftp|Retries)' || :
}

# ---- Building

# Prints the newest modification time in $top. It is part of the package
# version, so an unchanged tree keeps its version, and a changed one is an
# upgrade.
tree_time()
{
    find "$top" -name .git -prune -o -type f -printf '%T@\n' | sort -n |
        tail -n 1 | cut -d. -f1
}

release_version()
{
    sed -n 's/^AC_INIT(\[kemari\], \[\(.*\)\])$/\1/p' "$top/configure.ac"
}

# A snapshot's version sorts before that of its release. packaging/release sets
# KEMARI_VERSION.
tree_version()
{
    local time
    time=$(date -u -d "@$(tree_time)" +%Y%m%d%H%M%S)
    printf '%s\n' "${KEMARI_VERSION:-$(release_version)~$time}"
}

# emulator_version DSC SUITE: prints the version of the emulator's package. With
# a "+" before "kemari", Debian's update from -1 to -1+deb13u1 would be a
# downgrade.
emulator_version()
{
    printf '%skemari%s~%s\n' \
        "$(sed -n '/^Version: /{s/.*[ :]//p;q}' "$1")" "$(tree_version)" "$2"
}

# write_changelog DIR VERSION: generates DIR/changelog from DIR/control.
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

# build_in_root RELEASE DIR COMMAND: runs COMMAND in DIR/source, inside a clean
# chroot that has only the build dependencies and this machine's GCC. The
# results are copied to DIR.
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
    printf '%s\n' '#!/bin/sh' 'export PATH=/usr/local/bin:$PATH' \
        "cd /build/source && $3" >"$setup/command"
    chmod 755 "$setup/command"
    progress "building in a clean chroot of $release"
    mmdebstrap --quiet --mode=root --variant=buildd --format=null \
        --aptopt="$setup/apt.conf" --dpkgopt='force-unsafe-io' \
        --include="$needs" \
        --customize-hook="${top@Q}/packaging/copy-gcc \"\$1\"" \
        --customize-hook='mkdir "$1/build"' \
        --customize-hook="sync-in $dir /build" \
        --customize-hook="chroot \"\$1\" \"/build/${setup##*/}/command\"" \
        --customize-hook='rm -r "$1/build/source"' \
        --customize-hook="sync-out /build $dir" \
        "$release" /dev/null "$setup/sources.list"
}

# ---- Releasing

# shellcheck disable=SC2034 # release and publish use it
suites=(bookworm trixie)

# signing_key KEY: prints the fingerprint of gpg's secret key KEY.
signing_key()
{
    gpg --batch --with-colons --list-secret-keys -- "$1" 2>/dev/null |
        awk -F: '$1 == "fpr" && !seen++ { print $10 }' | grep . ||
        die "gpg has no secret key '$1'; make one with" \
            "\"gpg --quick-generate-key NAME\""
}
