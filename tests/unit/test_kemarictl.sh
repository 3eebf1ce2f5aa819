#!/bin/bash
# SPDX-License-Identifier: GPL-2.0-or-later
#
# kemarictl with a stand-in for kemarid, and with none; in namespaces of its
# own, so that a real kemarid is neither asked nor disturbed.

set -u

if [ "${1-}" != --inside ]; then
    [ "$(id -u)" = 0 ] || { echo "not root"; exit 77; }
    unshare -m -p -n -i --fork true 2>/dev/null ||
        { echo "no namespaces"; exit 77; }
    KEMARICTL=$(realpath "${KEMARICTL:-${top_builddir:-.}/kemarictl}")
    CTL_SERVER=$(realpath \
        "${CTL_SERVER:-${top_builddir:-.}/tests/unit/ctl_server}")
    export KEMARICTL CTL_SERVER
    exec unshare -m -p -n -i --fork --kill-child --propagation private \
        "$(realpath "$0")" --inside
fi

mount -t proc proc /proc
for dir in run dev/shm; do
    mount -t tmpfs -o mode=1777 kemari-test "/$dir"
done
failed=0

# expect CODE "TEXT" ARGUMENT...: exit code, and a part of what it prints
expect()
{
    local want=$1 part=$2 got code
    shift 2
    got=$("$KEMARICTL" "$@" 2>&1)
    code=$?
    if [ "$code" != "$want" ] || [[ $got != *"$part"* ]]; then
        printf 'kemarictl %s: %s, not %s; "%s" not in:\n%s\n' "$*" "$code" \
            "$want" "$part" "$got"
        failed=1
    fi
}

expect 2 "no command; see kemarictl --help"
expect 2 "unknown command nonsense; see" nonsense
expect 2 "unknown command stats; did you mean status?" stats
expect 2 "too few words; usage: kemarictl handover VM" handover
expect 2 "too many words; usage: kemarictl status" status a b
expect 2 "unknown format: text, json or xml" --output-as=yaml status
expect 2 "unknown option" status --color
expect 2 "bad time-out" resource start vm0 --timeout-ms=0
expect 2 "unknown option" fence node2 --force
expect 2 "unknown option" status --list
expect 2 "bad time-out" fence node2 --confirm-ms=soon
expect 2 "too many words" fence node1 node2
expect 2 "too few words" force-boot
expect 2 "unknown option" force-boot vm0 --accept
expect 0 "usage:" --help
expect 0 "handover VM" handover --help
[ "$("$KEMARICTL" handover --help | grep -c takeover)" = 0 ] ||
    { echo "the help of one command is that of all"; failed=1; }
expect 0 "kemarictl " --version

# no kemarid
expect 3 "no kemarid" status
expect 3 "no kemarid" handover vm0
expect 0 "kemari_up 0" metrics
expect 1 "ERROR    kemarid      does not answer: systemctl start kemarid" doctor
expect 3 "no kemarid" fence node2
expect 3 "no kemarid" fence --list
expect 7 "does not run" resource monitor vm0
expect 0 "" resource stop vm0
expect 1 "no kemarid" resource start vm0 --timeout-ms=300
expect 1 "No such file" check /nonexistent.xml
expect 1 "can't be read" import /nonexistent.xml
echo "<domain/>" >/run/none.xml
expect 1 "no domain, or one without a name" import /run/none.xml

mkdir -p /run/kemari

# no kemarid, but a QEMU that it left behind
sleep 1000 &
pid=$!
start=$(sed 's/.*) //' "/proc/$pid/stat" | cut -d' ' -f20)
printf 'pid=%s\nstart=%s\ninstance=x\n' "$pid" "$start" >/run/kemari/vm0.pid
expect 1 "pid $pid) runs" resource monitor vm0
printf 'want=promoted\n' >>/run/kemari/vm0.pid
expect 8 "pid $pid) runs" resource monitor vm0
sed -i s/want=promoted/want=unpromoted/ /run/kemari/vm0.pid
# never degraded: Pacemaker would wait for the end of that monitor
expect 0 "pid $pid) runs" resource monitor vm0
expect 0 "pid $pid) runs" resource monitor vm0 interval-ms=0
expect 0 "was killed" resource stop vm0 # it has no monitor
kill -0 "$pid" 2>/dev/null && [ "$(cut -d' ' -f3 "/proc/$pid/stat")" != Z ] &&
    { echo "stop did not kill"; failed=1; }
expect 7 "does not run" resource monitor vm0
# a standby between two QEMUs is no failure; a stopped one is gone
printf 'want=unpromoted\n' >/run/kemari/vm0.pid
expect 0 "no standby here now" resource monitor vm0
expect 0 "" resource stop vm0
expect 7 "does not run" resource monitor vm0
# one that hears its power button, on the second time
python3 - <<'END' &
import json, os, socket
with open('/proc/self/stat') as file:
    start = file.read().rsplit(') ', 1)[1].split()[19]
os.makedirs('/run/kemari/monitor', exist_ok=True)
listener = socket.socket(socket.AF_UNIX)
listener.bind('/run/kemari/monitor/11111111-2222-4333-8444-555555555555')
listener.listen()
with open('/run/kemari/vm0.pid', 'w') as file:
    file.write(f'pid={os.getpid()}\nstart={start}\n'
               'instance=11111111-2222-4333-8444-555555555555\n')
connection = listener.accept()[0]
orders, answers = connection.makefile('r'), connection.makefile('w')
print('{"QMP": {"version": {}, "capabilities": []}}', file=answers, flush=True)
presses = 0
for line in orders:
    asked = json.loads(line)
    presses += asked['execute'] == 'system_powerdown'
    answer = {'return': {}, 'id': asked.get('id')}
    if asked['execute'] == 'query-kemari':
        answer['return'] = {
            'role': 'none', 'state': 'none', 'generation': 0, 'reason': '',
            'instance': '', 'peer': '', 'checkpoint': 0}
    print(json.dumps(answer), file=answers, flush=True)
    if presses == 2:
        break
END
for ((i = 0; i < 100; i++)); do
    grep -qs instance=1111 /run/kemari/vm0.pid && break
    sleep 0.05
done
expect 0 "has powered off" resource stop vm0 --timeout-ms=20000
wait $!
# the pid belongs to another process by now: it must be left alone
sleep 1000 &
pid=$!
printf 'pid=%s\nstart=1\n' "$pid" >/run/kemari/vm0.pid
expect 7 "does not run" resource monitor vm0
expect 0 "" resource stop vm0
kill -0 "$pid" || { echo "stop killed a stranger"; failed=1; }

# a kemarid
"$CTL_SERVER" >/run/ready &
server=$!
for ((i = 0; i < 100; i++)); do
    [ -s /run/ready ] && break
    sleep 0.05
done
# nobody says what is to run
mkdir /run/bin
PATH=/run/bin:$PATH
printf '#!/bin/sh\nexit 1\n' >/run/bin/crm_mon
chmod +x /run/bin/crm_mon
expect 1 "WARNING: 1 of 2 VMs protected; 2 nodes, quorate" status
expect 1 "vm0  syncing 40%  node1  " status
expect 1 "  a <b> & c" status
TZ=UTC-1 expect 1 \
    "vm1  protected    node1    node2    3 ms  2026-02-03 15:02:11" status
expect 1 "old  stopped" status
expect 1 "vm0: syncing 40% (node1): a <b> & c" status vm0
expect 1 "primary   node1" status vm0
expect 1 "p50 1  p95 2  p99 3  max 4 us" status vm0
expect 1 "worn: protected" status worn

# pacemaker "RESOURCES": what is to run, by crm_mon
pacemaker()
{
    printf '#!/bin/sh\ncat <<END\n<pacemaker-result><resources>%s</resources>
</pacemaker-result>\nEND\n' "$1" >/run/bin/crm_mon
}
pair='<clone id="c" multi_state="true" disabled="false">'
pacemaker "$pair<resource id='vm0'/></clone>$pair<resource id='vm1'/></clone>"
expect 1 "(1 without a resource any more" status
expect 1 "old  stopped" status --all
pacemaker "$pair<resource id='vm0'/></clone>$pair<resource id='vm1'/></clone>
    $pair<resource id='vm2'/></clone>"
expect 2 "CRITICAL: 1 of 3 VMs protected, 1 down; 2 nodes, quorate" status
expect 2 "old: stopped" status old
pacemaker "<resource id='vm0'/>$pair<resource id='vm1'/></clone>
    <resource id='vm2' target_role='Stopped'/>"
expect 0 "OK: 1 of 1 VMs protected, 1 without promotable; 2 nodes" status
expect 0 "old: stopped" status old
pacemaker "<clone disabled='true'><resource id='vm0'/></clone>"
expect 0 "OK: 1 of 1 VMs protected; 2 nodes" status

# what one lacks, with the command that helps
expect 1 "ERROR    kemarid      libvirt is away" doctor --here
expect 1 "WARNING  hardware     of node1 is not watched (no kemari-mced)" doctor --here
expect 1 "ERROR    fencing      has no device that works" doctor --here
pacemaker '<resource resource_agent="stonith:fence_ipmilan" active="true"
    failed="false"/></resources><nodes><node name="node1" online="true"/>
    <node name="node3" online="true"/></nodes><resources>'
expect 1 "WARNING  fencing      was not tried" doctor --here
printf '#!/bin/sh\necho "reboot of node2 successful: delegate=node1"\n' \
    >/run/bin/stonith_admin
chmod +x /run/bin/stonith_admin
expect 1 "ok       fencing      1 device" doctor --here
expect 1 "ERROR    nodes        node3 has no kemarid" doctor --here
printf '#!/bin/sh\necho "totem.crypto_cipher (str) = none"\n' \
    >/run/bin/corosync-cmapctl
chmod +x /run/bin/corosync-cmapctl
expect 1 "ERROR    encryption   corosync has none" doctor --here
printf '#!/bin/sh\necho "totem.crypto_cipher (str) = aes256"\n' \
    >/run/bin/corosync-cmapctl
expect 1 "ok       encryption   aes256" doctor --here
printf '#!/bin/sh\ncat /run/apt.conf\n' >/run/bin/apt-config
chmod +x /run/bin/apt-config
echo 'APT::Periodic::Unattended-Upgrade "1";' >/run/apt.conf
expect 1 "WARNING  updates      unattended-upgrades may restart corosync" \
    doctor --here
echo 'Unattended-Upgrade::Package-Blacklist:: "corosync";' >>/run/apt.conf
expect 1 "ok       updates" doctor --here
echo 'Unattended-Upgrade::Automatic-Reboot "true";' >>/run/apt.conf
expect 1 "WARNING  updates      unattended-upgrades may reboot" doctor --here

# all nodes: what is the same is told once
expect 1 "ERROR    nodes        node3 did not answer" doctor
expect 1 "ok       clock        node1: synchronised
ERROR    clock        node2: stands
WARNING  clock        of node2 is 60 s behind ours" doctor
expect 1 "ok       updates      node1, node2: restart nothing" doctor
expect 1 "of the emulator differ (node1: QEMU 10.0.7, node2: QEMU 10.0.8)" \
    doctor
expect 1 "WARNING  processors   differ" doctor
expect 1 "WARNING  memory       10.0 GiB are used, and without node1 there are 4.0" \
    doctor
expect 1 "2 errors, 4 warnings" doctor
expect 1 '"severity": "error"' doctor --output-as=json

pacemaker "$pair<resource id='vm1'/></clone>"
expect 0 "vm1 is protected: it runs on node1, its standby is on node2" \
    protect vm1
expect 1 "vm0 has no resource: pcs resource create vm0 " protect vm0
expect 1 "new has no resource: pcs resource create new " protect new
pacemaker "<resource id='vm0'/>"
expect 1 "vm0 has a resource without promotable: pcs" protect vm0
# one that was just made is waited for
pacemaker "$pair<resource id='new'/></clone>"
timeout 1 "$KEMARICTL" protect new | grep -q "Pacemaker has not started it yet" ||
    { echo "protect does not wait for a new resource"; failed=1; }
expect 1 "it failed" drill vm1

expect 0 'kemari_vm_state{vm="vm0",state="syncing"} 1' metrics
expect 0 'kemari_vm_freeze_seconds{vm="vm0",quantile="0.95"} 2e-06' metrics
expect 0 'kemari_vm_unreadable_bytes{vm="vm1"} 0' metrics
expect 0 'kemari_node_health{node="node1",colour="green"} 1' metrics
expect 0 '"progress": 40' --output-as=json status
expect 0 '<reason>a &lt;b&gt; &amp; c</reason>' status --output-as=xml
expect 0 "node1 vm0: SOLO -> SYNCING (x)" events --verbose
expect 0 "nothing yet" events vm0
expect 0 '"to": "SYNCING"' events --output-as=json
expect 8 "[resource][monitor][vm0][config=/x][timeout-ms=5][a=b c]" \
    resource monitor vm0 --config=/x --timeout-ms=5 "a=b c"
expect 1 "[fence][node2][action=off][confirm-ms=7]" fence node2 --action=off \
    --confirm-ms=7
expect 1 "[fence][--status][node2]" fence --status node2
expect 1 "it failed" handover vm0
expect 1 "[handover][vm0]" handover vm0
"$KEMARICTL" --output-as=json status | python3 -c 'import json, sys
assert json.load(sys.stdin)["pairs"][0]["name"] == "vm0"' || failed=1
# one that is stopped: the system still takes the connection
kill -STOP "$server"
SECONDS=0
expect 1 "did not answer" resource monitor vm0 --timeout-ms=300
[ "$SECONDS" -lt 8 ] || { echo "waited $SECONDS s"; failed=1; }
kill -CONT "$server"
# it dies while somebody waits: that is noticed before the time-out
(sleep 1; kill -9 "$server") &
SECONDS=0
expect 3 "no kemarid" fence never
[ "$SECONDS" -lt 5 ] || { echo "waited $SECONDS s"; failed=1; }
[ "$failed" = 0 ] && echo "all as expected"
exit "$failed"
