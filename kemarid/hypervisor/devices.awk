# SPDX-License-Identifier: GPL-2.0-or-later
# Converts devices.table to initializers of struct kmr_device (devices.h).
# Reports each invalid entry with its line number, and then exits with 1.

function error(text)
{
    printf "%s:%d: %s\n", FILENAME, FNR, text > "/dev/stderr"
    failed = 1
}

function trim(text)
{
    gsub(/^[ \t]+|[ \t]+$/, "", text)
    return text
}

BEGIN {
    accepted = "^(protected|unbuffered|machine|kvm)$"
    rejected = "^(untested|refused|internal)$"
}

/^[ \t]*(#|$)/ { next }

{
    rest = $0
    sub(/^[ \t]*[^ \t]+[ \t]+[^ \t]+/, "", rest)
    split(rest, columns, "|")
    reason = trim(columns[1])
    advice = trim(columns[2])
    if (NF < 2) {
        error("no class for '" $1 "'")
    } else if ($2 !~ accepted && $2 !~ rejected) {
        error("unknown class '" $2 "'")
    } else if (reason == "" && advice == "") {
        error("no reason for '" $1 "'")
    } else if ($1 !~ /^[A-Za-z0-9_.*-]+$/) {
        error("invalid type name '" $1 "'")
    } else if ($1 in line) {
        error("'" $1 "' is already listed in line " line[$1])
    } else if ((reason advice) ~ /["\\?]|[^ -~]/) {
        error("a character would need escaping in C")
    } else if ($2 == "refused" && advice == "") {
        error("'" $1 "' is refused, but has no advice after '|'")
    } else if ($1 ~ /[*]/ && $1 !~ /-cpu$/ && $2 ~ accepted) {
        error("the pattern '" $1 "' would accept untested types")
    } else {
        fix = "\"" advice "\", false"
        if (advice == "REMOVE") {
            fix = "KMR_DEVICE_ADVICE_REMOVE, true"
        }
        printf "    { \"%s\", KMR_DEVICE_%s, \"%s\", %s },\n", $1, toupper($2),
            reason, fix
    }
    line[$1] = FNR
    entries++
}

END {
    if (!failed && !entries) {
        FNR = 0
        error("the table is empty")
    }
    exit failed
}
