# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=bash
# shellcheck disable=SC2154 # build sets these variables
#
# Downloads QEMU's source package and meson. The script "build" sources this.

# Runs apt-get with private sources and package lists in $tmp, so that the
# host's configuration stays unchanged.
private_apt()
{
    apt-get -q -o "Dir::Etc::SourceList=$tmp/sources.list" \
        -o "Dir::Etc::SourceParts=$tmp/none" \
        -o "Dir::State::Lists=$tmp/lists" -o "Dir::Cache=$tmp/cache" \
        -o APT::Sandbox::User=root -o Acquire::Languages=none \
        -o Dir::State::Status=/dev/null -o APT::Get::List-Cleanup=false "$@"
}

# mirror_of SUITE: prints the URI from which the host's apt reads SUITE, if any.
mirror_of()
{
    apt-get --print-uris update 2>/dev/null |
        sed -nE "s|^'([^']*)/dists/$1/(In)?Release'.*|\\1|p" | head -n 1
}

# add_security_source HOST-RELEASE RELEASE KEYRING: a security fix reaches the
# main archive only with the next point release.
add_security_source()
{
    local mirror
    mirror=$(mirror_of "$1-security")
    if [ -n "$mirror" ]; then
        echo "deb-src [signed-by=$3] $mirror $2-security main" \
            >>"$tmp/sources.list"
    elif [ "$update" = yes ]; then
        die "cannot look for security updates; add $1-security to apt's sources"
    fi
}

# Reads the package lists from the mirror that the host's apt uses.
prepare_apt()
{
    local codename mirror keyring release=${releases[$qemu]}
    # shellcheck source=/dev/null
    codename=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
    [ -n "$codename" ] || die "/etc/os-release names no release"
    mirror=$(mirror_of "$codename")
    [ -n "$mirror" ] || die "no mirror for $codename in apt's configuration"
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    [ -r "$keyring" ] ||
        die "missing $keyring (package debian-archive-keyring)"
    mkdir -p "$tmp/none" "$tmp/lists/partial" "$tmp/cache/archives/partial"
    tools_release=$release
    if [ "$codename" = bookworm ]; then
        tools_release=bookworm-backports
    fi
    cat >"$tmp/sources.list" <<END
deb-src [signed-by=$keyring] $mirror $release main
deb [signed-by=$keyring] $mirror $tools_release main
END
    [ "$release" = sid ] ||
        add_security_source "$codename" "$release" "$keyring"
    progress "reading the package lists of $release and $tools_release" \
        "from $mirror"
    private_apt update >"$log" 2>&1 ||
        die "cannot read the package lists, see $log"
}

# Downloads the newest source package of QEMU $qemu, and meson, into the cache.
fetch()
{
    local dsc version
    prepare_apt
    # A Debian release may list several versions. Take the newest.
    # shellcheck disable=SC2016  # apt expands $(FILENAME)
    version=$(private_apt indextargets --format '$(FILENAME)' \
        'Created-By: Sources' | xargs -r /usr/lib/apt/apt-helper cat-file |
        awk -v wanted="$qemu." '/^Package: / { name = $2 }
            /^Version: / && name == "qemu" && index($2, wanted) { print $2 }' |
        sort -V | tail -n 1)
    [ -n "$version" ] ||
        die "Debian ${releases[$qemu]} no longer has QEMU $qemu"
    progress "downloading the source package"
    mkdir -p "$tmp/get" "$root/source"
    (cd "$tmp/get" && private_apt source --download-only --only-source \
        "qemu=$version" \
        && private_apt download meson) >>"$log" 2>&1 ||
        die "the download failed, see $log"
    dsc=$(find "$tmp/get" -name 'qemu_*.dsc')
    # The .dsc moves last, because its presence marks the download as complete.
    find "$tmp/get" -type f ! -name '*.dsc' -exec mv -t "$root/source" {} +
    mv "$dsc" "$root/source/"
    progress "downloaded QEMU $version"
}
