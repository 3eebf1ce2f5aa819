# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=bash
# shellcheck disable=SC2154 # build sets these variables
#
# Applies src/ and the patch series to QEMU's source, and converts between the
# series and a git repository. The script "build" sources this file.
#
# The patches are written for $base_release. If a patch does not fit another
# release, RELEASE/ has a "port" of the same name. A port names the hunks to
# leave out ("Skip-Hunk: FILE NUMBER"), and has a diff to apply afterwards.

# Prints the names in the file "series", in order.
series()
{
    sed -E '/^(#|$)/d' "$here/series"
}

# Prints the path of each patch of the selected variant, in order.
patches()
{
    local name
    [ "$pristine" = no ] || return 0
    for name in $(series); do
        printf '%s\n' "$here/$name"
    done
    [ "$tsan" = no ] || printf '%s\n' "$here/debug/tsan.patch"
    [ -z "$extra_patch" ] || printf '%s\n' "$extra_patch"
}

# port_of PATCH: prints the path of its port, or /dev/null if it has none.
port_of()
{
    local port=$here/$qemu/${1##*/}
    [ -e "$port" ] || port=/dev/null
    printf '%s\n' "$port"
}

# Prints the text of all patches and of their ports.
patch_text()
{
    local patch
    patches | while IFS= read -r patch; do
        cat "$patch" "$(port_of "$patch")"
    done
}

# Prints the path of each file in src/, relative to that directory.
added_files()
{
    [ "$pristine" = yes ] || find "$here/src" -type f -printf '%P\n' | sort
}

# list_hunks PATCH: prints "FILE NUMBER" for each hunk. Each file counts from 1.
list_hunks()
{
    awk '/^diff --git / { file = substr($4, 3); number = 0 }
        /^@@ / { print file, ++number }' "$1"
}

# select_hunks PATCH: prints a diff of the hunks that stdin lists.
select_hunks()
{
    awk 'FILENAME == "/dev/stdin" { selected[$0] = 1; next }
        /^diff --git / { file = substr($4, 3); number = 0; header = "" }
        /^@@ / { number++ }
        !number { header = header $0 "\n" }
        (file " " number) in selected { print header $0; header = "" }' \
        /dev/stdin "$1"
}

# run_patch DIR [OPTION...]: applies the diff on stdin, which may be empty.
run_patch()
{
    local fuzz=2
    [ "$qemu" != "$base_release" ] || fuzz=0
    patch -d "$1" -p1 "--fuzz=$fuzz" --force --no-backup-if-mismatch --silent \
        "${@:2}"
}

# apply_patch DIR PATCH: applies one patch, and its port if it has one.
apply_patch()
{
    local dir=$1 patch=$2 port
    port=$(port_of "$patch")
    if [ "$port" = /dev/null ]; then
        run_patch "$dir" <"$patch"
        return
    fi
    comm -23 <(list_hunks "$patch" | sort) \
        <(sed -n 's/^Skip-Hunk: //p' "$port" | sort) |
        select_hunks "$patch" | run_patch "$dir" &&
        sed -n '/^diff /,$p' "$port" | run_patch "$dir"
}

# apply_series DIR [CALLBACK]: copies src/ into DIR, and applies all patches.
# "CALLBACK DIR PATCH" runs after each patch.
apply_series()
{
    local dir=$1 callback=${2:-:} patch
    [ "$pristine" = no ] || return 0
    [ -n "$(series)" ] || die "$here/series lists no patch"
    cp -r "$here/src/." "$dir"
    while IFS= read -r patch; do
        if ! apply_patch "$dir" "$patch" >>"$log" 2>&1; then
            tail -n 20 "$log" >&2
            die "${patch##*/} no longer applies to" \
                "$(basename "$dsc" .dsc), see $log"
        fi
        "$callback" "$dir" "$patch"
    done < <(patches)
    progress "$(patches | wc -l) patches applied"
}

git_in()
{
    git -C "$1" -c user.name=kemari -c user.email=kemari@localhost \
        -c commit.gpgsign=false -c gc.auto=0 "${@:2}"
}

# commit_patch DIR PATCH: commits with the author, date and message of PATCH.
# The trailer "Patch-Name" tells export_series where the commit came from.
# A patch from outside the series stays uncommitted.
commit_patch()
{
    local dir=$1 patch=$2 body=$1/.git/patch-body key value
    local -A header
    grep -qxF "${patch#"$here/"}" "$here/series" || return 0
    while read -r key value; do
        [ -z "$key" ] || header[${key%:}]=$value
    done < <(git mailinfo "$body" /dev/null <"$patch")
    git_in "$dir" add -A
    git_in "$dir" commit -q --allow-empty "--date=${header[Date]}" \
        "--author=${header[Author]} <${header[Email]}>" \
        -m "${header[Subject]}" -m "$(cat "$body")" \
        --trailer "Patch-Name: ${patch#"$here/"}"
}

# import_series DIR: makes a git repository of the unpacked source in DIR. It
# has the tag "pristine", one commit for src/, and one commit for each patch.
import_series()
{
    local dir=$1
    git_in "$dir" init -q
    # Debian's own patches are applied already, and count as pristine.
    echo /.pc/ >>"$dir/.git/info/exclude"
    git_in "$dir" add -Af -- . ':!.pc'
    git_in "$dir" commit -qm "pristine: $(dsc_version "$dsc")"
    git_in "$dir" tag pristine
    [ "$pristine" = no ] || return 0
    cp -r "$here/src/." "$dir"
    git_in "$dir" add -A
    git_in "$dir" commit -qm "Add the files of src/"
    apply_series "$dir" commit_patch
}

# patch_name DIR COMMIT: prints the value of the commit's Patch-Name trailer.
patch_name()
{
    git -C "$1" log -1 --format=%B "$2" | sed -n 's/^Patch-Name: //p'
}

# export_series DIR: the reverse of import_series. Each file that QEMU lacks
# goes to src/, whichever commit has changed it.
export_series()
{
    local dir=$1 commit name added commits=() qemu_files
    git -C "$dir" rev-parse -q --verify pristine^0 >/dev/null ||
        die "$dir was not made by --unpack: it has no tag \"pristine\""
    [ -z "$(git -C "$dir" status --porcelain -uno)" ] ||
        die "$dir has uncommitted changes; commit them first"
    mapfile -t added < <(git -C "$dir" diff --name-only --no-renames \
        --diff-filter=A pristine HEAD)
    [ "${#added[@]}" -gt 0 ] || die "$dir lacks the files of src/"
    qemu_files=("${added[@]/#/:!}")
    for commit in $(git -C "$dir" rev-list --reverse pristine..); do
        name=$(patch_name "$dir" "$commit")
        if [[ $name =~ ^(fixes|hooks)/[a-z0-9-]+\.patch$ ]]; then
            commits+=("$commit")
        elif ! git -C "$dir" diff --quiet "$commit^!" -- \
            "${qemu_files[@]}"; then
            die "commit $commit changes QEMU's own files; add the trailer" \
                "\"Patch-Name: fixes/NAME.patch\" (or hooks/) to its message"
        fi
    done

    if [ "$qemu" != "$base_release" ]; then
        mkdir -p "$here/$qemu"
        rm -f "$here/$qemu"/*.patch
        for commit in "${commits[@]}"; do
            export_port "$dir" "$commit" "${qemu_files[@]}"
        done
        return
    fi
    rm -rf "$here/src" "$here"/{fixes,hooks}/*.patch
    git -C "$dir" archive --prefix=src/ HEAD "${added[@]}" |
        tar -x --no-same-permissions -C "$here"
    sed -i '/^#/!d' "$here/series"
    for commit in "${commits[@]}"; do
        name=$(patch_name "$dir" "$commit")
        git_in "$dir" format-patch --zero-commit --no-signature --stdout \
            "$commit^..$commit" -- "${qemu_files[@]}" |
            sed '/^Patch-Name: /d; /^index [0-9a-f]*\.\./d' >"$here/$name"
        echo "$name" >>"$here/series"
    done
}

# export_port DIR COMMIT PATHSPEC...: writes a port, unless the patch for the
# base release gives the same result as COMMIT.
export_port()
{
    local dir=$1 commit=$2 name patch port hunk scratch=$1/.git/port
    name=$(patch_name "$dir" "$commit")
    patch=$here/$name
    port=$here/$qemu/${name##*/}

    # The scratch tree has only the files that the patch changes.
    rm -rf "$scratch"
    mkdir "$scratch"
    local -x GIT_INDEX_FILE=$scratch.index GIT_DIR=$dir/.git
    local -x GIT_WORK_TREE=$scratch
    git -C "$scratch" read-tree "$commit^"
    list_hunks "$patch" | cut -d ' ' -f 1 | xargs git -C "$scratch" ls-files |
        git -C "$scratch" checkout-index --stdin

    # An empty commit means that this release does not need the patch.
    list_hunks "$patch" | while IFS= read -r hunk; do
        if git diff --quiet "$commit^!" || ! select_hunks "$patch" <<<"$hunk" |
            run_patch "$scratch" --dry-run >/dev/null; then
            echo "Skip-Hunk: $hunk"
        fi
    done >"$port"
    apply_patch "$scratch" "$patch" || die "cannot port $name"
    git -C "$scratch" add --ignore-removal .
    git -C "$scratch" diff "$(git -C "$scratch" write-tree)" "$commit" \
        -- "${@:3}" | sed '/^index /d' >>"$port"
    if [ -s "$port" ]; then
        sed -i "1i Port of $name to QEMU $qemu.\n" "$port"
    else
        rm "$port"
    fi
    rm -rf "$scratch" "$scratch.index"
}
