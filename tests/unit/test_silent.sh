#!/bin/bash
# SPDX-License-Identifier: GPL-2.0-or-later
# The operator's XML lies on a file system that never answers: the VM is not
# started, with a reason, and kemarid goes on with everything else.
set -u
if [ ! -c /dev/fuse ]; then
    echo "no FUSE"
    exit 77
fi
. "${0%/*}/own_folders.sh"
mkdir /run/silent
# Whoever has /dev/fuse open is the file system. This one says nothing.
exec 3<>/dev/fuse
mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 silent /run/silent || {
    echo "can't mount a file system of our own"
    exit 77
}
printf '[node]\nname = node1\n' >/run/kemari.conf
"$build/kemarid/kemarid" -f -c /run/kemari.conf </dev/null >"$log" 2>&1 3>&- &
kemarid=$!
failed=0
number=0

# result CODE TEXT
result()
{
    number=$((number + 1))
    if [ "$1" -eq 0 ]; then
        echo "ok $number - $2"
    else
        echo "not ok $number - $2"
        failed=1
    fi
}

# reload TEXT: SIGHUP, until the log has TEXT
reload()
{
    kill -HUP "$kemarid"
    for ((i = 0; i < 600; i++)); do
        ! grep -q "$1" "$log" || return 0
        sleep 0.05
    done
    return 1
}

for ((i = 0; i < 600; i++)); do
    "$build/kemarictl" status >/dev/null 2>&1 3>&-
    [ $? -ge 3 ] || break
    sleep 0.05
done
said=$(mktemp)
"$build/kemarictl" resource start vm0 --config=/run/silent/vm0.xml \
    --timeout-ms=10000 promotable=1 >"$said" 2>&1 3>&- &
start=$!
for ((i = 0; i < 100; i++)); do
    [ -z "$(cat "/proc/$kemarid/task/$kemarid/children")" ] || break
    sleep 0.05
done
"$build/kemarictl" events >/dev/null 3>&-
result $? "kemarid answers while the file does not"
kill -0 "$start" 2>/dev/null
result $? "... which is still waited for"
wait "$start"
[ $? -eq 1 ] && grep -q 'vm0.xml: not read within' "$said"
result $? "then the start fails, and says why"
sed 's/^/# /' "$said"
reload 'read /run/kemari.conf again'
result $? "SIGHUP reads kemari.conf"
echo nonsense >>/run/kemari.conf
reload 'stays as it was: /run/kemari.conf:3:'
result $? "... and names a bad line"
rm /run/kemari.conf
ln -s /run/silent/kemari.conf /run/kemari.conf
reload 'stays as it was: .*does not answer'
result $? "... and gives up a file that does not answer"
exec 3>&-
kill "$kemarid"
wait "$kemarid"
result $? "kemarid ends as it should"
[ "$failed" -eq 0 ] || sed 's/^/# /' "$log"
rm -f "$log" "$said"
echo "1..$number"
exit "$failed"
