#!/bin/bash
# SPDX-License-Identifier: GPL-2.0-or-later
# With a full disk, only /run knows that a start was given up. A new kemarid
# must keep that until it has written its state file. Else the next one adopts
# a QEMU that was said to be dead. The new state file is a pipe here, so that
# the first write takes as long as the test likes.
set -u
. "${0%/*}/own_folders.sh"
id=6ac6d2b6-5a1e-4c52-8b1c-1d8d3b9f6f01
run=/run/kemari/vm0.pid

start()
{
    "$build/kemarid/kemarid" -f -c /run/kemari.conf </dev/null >>"$log" 2>&1 &
    kemarid=$!
}

stop()
{
    kill -9 "$kemarid"
    wait "$kemarid" 2>/dev/null
}

# await TITLE COMMAND...
await()
{
    local i
    for ((i = 0; i < 600; i++)); do
        if "${@:2}"; then
            echo "ok $1"
            return
        fi
        sleep 0.05
    done
    echo "not ok $1"
    sed 's/^/# /' "$log"
    exit 1
}

# lacks PATTERN FILE
lacks()
{
    ! grep -qs "$1" "$2"
}

trap 'stop; rm -f "$log"' EXIT
echo 1..5
printf '[node]\nname = node1\n' >/run/kemari.conf
echo damaged >"$state/vm0.state"
printf 'instance=%s\nwant=promoted\n' $id >$run
start
await "1 - the state file names a QEMU" grep -qs ^instance= "$state/vm0.state"
stop

printf 'by=test\nwant=stopped\nwrites=9\nlate0=%s\n' $id >$run
rm -f "$state/.vm0.state.new"
mkfifo "$state/.vm0.state.new"
start
await "2 - the next kemarid writes to /run" lacks ^by=test $run
await "3 - /run still knows the start" grep -qs late0=$id $run
stop

rm "$state/.vm0.state.new"
start
await "4 - the third kemarid does not adopt it" lacks ^instance= "$state/vm0.state"
await "5 - then /run forgets it" test ! -e $run
