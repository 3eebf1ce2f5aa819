#!/bin/sh
# SPDX-License-Identifier: GPL-2.0-or-later
# Tests devices.awk: its output for valid entries, and its errors.

reader=${top_srcdir:-.}/kemarid/hypervisor/devices.awk
: "${AWK:=awk}"
dir=$(mktemp -d) || exit 1
trap 'rm -rf "$dir"' EXIT
failed=0

fail()
{
    printf '%s\n' "$1"
    failed=1
}

# Converts TABLE, in which \n separates the lines.
convert()
{
    printf '%b' "$1" >"$dir/t"
    (cd "$dir" && "$AWK" -f "$reader" t) >"$dir/out" 2>"$dir/err"
}

# Expects that TABLE is rejected with an error that contains TEXT.
rejects()
{
    if convert "$1"; then
        fail "read: $1"
    elif ! grep -qF "$2" "$dir/err"; then
        fail "\"$2\" is not in: $(cat "$dir/err")"
    fi
}

case $reader in
/*) ;;
*) reader=$PWD/$reader ;;
esac

convert \
    '# c\n\n  a.b-C_1 \t unbuffered  shown,  at once \nx* refused no|REMOVE' ||
    fail "not read: $(cat "$dir/err")"
cat >"$dir/want" <<'END'
    { "a.b-C_1", KMR_DEVICE_UNBUFFERED, "shown,  at once", "", false },
    { "x*", KMR_DEVICE_REFUSED, "no", KMR_DEVICE_ADVICE_REMOVE, true },
END
cmp "$dir/want" "$dir/out" || fail "unexpected output"
convert 'q-x86_64-cpu machine r\n*-x86_64-cpu machine r\n' ||
    fail "a pattern for CPUs"

rejects '# c\nVGA\n' "t:2: no class for 'VGA'"
rejects 'VGA good why\n' "t:1: unknown class 'good'"
rejects 'VGA why is this\n' "t:1: unknown class 'why'"
rejects '\n\nVGA unbuffered\n' "t:3: no reason for 'VGA'"
rejects 'VGA unbuffered   \t\n' "t:1: no reason for 'VGA'"
rejects 'V"A unbuffered why\n' "t:1: invalid type name 'V\"A'"
rejects 'a unbuffered b\nc unbuffered d\na untested e\n' \
    "t:3: 'a' is already listed in line 1"
rejects 'a unbuffered a "quoted" word\n' "t:1: a character would need escaping"
rejects 'a unbuffered back\\\\slash\n' "t:1: a character would need escaping"
rejects 'a refused no\n' "t:1: 'a' is refused, but has no advice"
rejects 'a refused no | \n' "t:1: 'a' is refused, but has no advice"
for class in protected unbuffered machine kvm; do
    rejects "a* $class r\n" "t:1: the pattern 'a*' would accept untested types"
done
rejects '# only words\n' "t:0: the table is empty"
rejects 'a unbuffered b\nc d e\nf unbuffered\n' "t:3: no reason for 'f'"
grep -qF "t:2: unknown class 'd'" "$dir/err" || fail "only the last is named"
[ "$failed" -eq 0 ] && echo "as expected"
exit "$failed"
