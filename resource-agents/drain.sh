# shellcheck shell=sh
# SPDX-License-Identifier: GPL-2.0-or-later
#
# This part of ocf:kemari:vm runs a demote or a stop under Pacemaker. It uses the
# agent's functions and variables. kemarictl's verdict says whether the guest
# ends, leaves or stays; see docs/design/failover.md.
#
# A resync can take hours. An action must not wait that long, because Pacemaker
# recovers nothing else meanwhile. So the action fails with on-fail=block, and
# the handover completes in the background. on-fail=block is set only for that
# failure. A node whose QEMU cannot be killed must still be fenced, or its
# standby would wait forever.

PRIMITIVE="//primitive[@id='$RESOURCE']"
NODE_STATE="//node_state[@uname='$NODE']"
BLOCK_NOTE="on-fail is set by Kemari during a drain"
NOT_CONNECTED=102 # exit codes of cibadmin
NO_SUCH_OBJECT=105
TIMED_OUT=124 # exit code of timeout(1)
SCORE_OWNER=10000 # KMR_SCORE_OWNER
SCORE_WAIT_S=30
RETRY_TIMEOUT_MS=7000
MIGRATION_RETRY_S=60

cib()
{
    timeout 10 cibadmin "$@" 2>/dev/null
}

cib_has()
{
    cib --query --no-children --xpath "$1" >/dev/null
}

# Succeeds only if the CIB is readable and nothing matches the XPath $1.
cib_lacks()
{
    cib_has "$1"
    [ $? -eq "$NO_SUCH_OBJECT" ]
}

names_this_node()
{
    case " $1 " in
    *" $NODE "*) return 0 ;;
    esac
    return 1
}

# Runs a command, and subtracts its duration from the action's timeout.
timed()
{
    began=$(date +%s%3N)
    "$@"
    set -- $?
    TIMEOUT_MS=$((TIMEOUT_MS - $(date +%s%3N) + began))
    return "$1"
}

# ---- spurious demotes ----

# Waits for this node's promotion score to reach the CIB. Fails on a timeout.
await_score()
{
    score="$NODE_STATE//nvpair[@name='master-$RESOURCE'][@value!='']"
    cib_lacks "$score" || return 0
    timeout 5 attrd_updater --refresh
    deadline=$(($(date +%s) + SCORE_WAIT_S))
    while cib_lacks "$score" && [ "$(date +%s)" -lt "$deadline" ]; do
        sleep 1
    done
    ! cib_lacks "$score"
}

# Succeeds if the scheduler would now keep this node promoted, or if it times
# out. The injected promote result overrides the pending demote.
would_stay_promoted()
{
    plan=$(timeout 20 crm_simulate --live-check --simulate --output-as=xml \
        --op-inject "${RESOURCE}_promote_0@$NODE=0" 2>/dev/null)
    [ $? -ne "$TIMED_OUT" ] || return 0
    printf '%s\n' "$plan" |
        xmllint --xpath "//revised_cluster_status/resources//resource[\
@id='$RESOURCE'][@role='Promoted' or @role='Master']/node[@name='$NODE']" - \
            >/dev/null 2>&1
}

# Succeeds if the demote has no cause but a missing promotion score, which this
# restores. When a node joins, the CIB can lack the other nodes' attributes. The
# score may be back by now, so only the scheduler can tell whether that was the
# cause.
demote_is_spurious()
{
    ! names_this_node "${OCF_RESKEY_CRM_meta_notify_stop_uname:-}" || return
    case $(timeout 5 attrd_updater --query --name "master-$RESOURCE" \
        --node "$NODE" 2>/dev/null) in
    *"value=\"$SCORE_OWNER\""*) ;;
    *value=\"[-0-9]*) return 1 ;; # The guest has already moved.
    esac
    ! timed await_score || [ "$verdict" = stay ] || timed would_stay_promoted
}

# ---- on-fail=block ----

# Prints an XPath for an action ($1) that has failed or is pending, below $2.
# The fail count is included, because a new DC rewrites the history.
failure_of()
{
    printf '%s\n' "$2//lrm_resource[@id='$RESOURCE']/lrm_rsc_op[\
@operation='$1'][@rc-code!=0] | \
$2//nvpair[@name='fail-count-$RESOURCE#$1_0'][@value!=''][@value!='0']"
}

# Runs block or unblock, but never both at once: a stop can follow a cleanup
# directly, and would get the node fenced if it lost its on-fail=block.
exclusively()
{
    (
        flock -w 30 9
        "$@"
    ) 9<"$RUN_DIR"
}

# Sets on-fail=block for the current action. Fails if the administrator has set
# another value. on-fail must be an attribute of <op>; anywhere else,
# failure-timeout would lift the block.
block()
{
    op="$PRIMITIVE/operations/op[@name='$__OCF_ACTION']"
    # Without quorum, the change could be lost, and the failure remain.
    cib_has "/cib[@have-quorum=1]" || return
    cib_has "${op}[@on-fail='block']" && return
    cib_lacks "${op}[@on-fail]" || return
    id=$(cib --query --xpath "$op" |
        xmllint --xpath 'string(//op/@id)' - 2>/dev/null)
    cib --modify --scope resources --xml-text "<primitive id='$RESOURCE'>
        <operations><op id='${id:-$RESOURCE-$__OCF_ACTION-interval-0s}'
        name='$__OCF_ACTION' interval='0s' on-fail='block'
        description='$BLOCK_NOTE'/></operations></primitive>"
}

# Removes our on-fail=block where no failure depends on it any more.
unblock()
{
    ours="$PRIMITIVE/operations/op[@description='$BLOCK_NOTE']"
    cib_has "$ours" || return 0
    for blocked in demote stop; do
        op=$(cib --query --xpath "${ours}[@name='$blocked']") &&
            cib_lacks "$(failure_of "$blocked" //status)" &&
            printf '%s\n' "$op" |
            sed "s/ on-fail=\"block\"//; s/ description=\"$BLOCK_NOTE\"//" |
                cib --replace --scope resources --xml-pipe
    done
}

# ---- the drain ----

retry_demote()
{
    TIMEOUT_MS=$RETRY_TIMEOUT_MS
    call_kemarid demote verdict=leave if-stuck=retry
    set -- $?
    TIMEOUT_MS=${OCF_RESKEY_CRM_meta_timeout:-$TIMEOUT_MS}
    return "$1"
}

# Waits until the guest has moved or stopped. Fails if the administrator cleans
# up the failure, or if Pacemaker exits. The demote is repeated because kemarid
# forgets it when it restarts.
await_handover()
{
    while sleep 1; do
        cib_has "$failure"
        case $? in
        "$NO_SUCH_OBJECT") return 1 ;;
        "$NOT_CONNECTED") pidof pacemakerd >/dev/null || return 1 ;;
        esac
        if retry_demote; then
            # A node that shuts down gets no stop after the cleanup.
            if names_this_node "${OCF_RESKEY_CRM_meta_notify_stop_uname:-}"; then
                call_kemarid stop verdict=leave if-stuck=retry || continue
            fi
            return 0
        fi
    done
}

# Only Pacemaker can migrate the guest of a primitive. If its stop succeeded,
# Pacemaker would fail to start the VM elsewhere, and then give it up.
stop_unless_unmigrated()
{
    call_kemarid stop verdict=stay || return
    call_kemarid monitor interval-ms=0 2>/dev/null
    [ $? -ne "$OCF_NOT_RUNNING" ] || return "$OCF_SUCCESS"
    reason="the guest still runs here; next attempt in $MIGRATION_RETRY_S s"
    return "$HANDOVER_PENDING"
}

clean_up()
{
    timeout 60 crm_resource --cleanup --resource "$RESOURCE" --node "$NODE"
    set -- $?
    sleep 2
    return "$1"
}

# Completes a blocked drain in the background, and then cleans up its failure.
finish_drain()
{
    failure=$(failure_of "$__OCF_ACTION" "$NODE_STATE")
    TIMEOUT_MS=${OCF_RESKEY_CRM_meta_timeout:-$TIMEOUT_MS}
    recorded="($failure)[not(@op-status=-1)]"
    # Pacemaker records the failure only after the agent has exited.
    for _ in $(seq 30); do
        cib_has "$recorded" && break
        sleep 1
    done
    if ! ocf_is_ms; then
        # After the cleanup, a probe finds the guest, and it is migrated again.
        while sleep "$MIGRATION_RETRY_S" && cib_has "$recorded"; do
            clean_up && break
        done
    elif await_handover; then
        while cib_has "$failure"; do
            clean_up
        done
    fi
    exclusively unblock
}

# Sets $verdict. Without the CIB, nobody is known to have asked for anything.
# kemarid repeats the question for as long as the guest stays.
get_verdict()
{
    deadline=$(($(date +%s) + TIMEOUT_MS / 4000))
    until call_kemarid_with_nodes verdict "action=$__OCF_ACTION" "node=$NODE"
    do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            ocf_log warn "cannot tell why Pacemaker wants this: ${reason:-}"
            verdict=stay
            return
        fi
        sleep 1
    done
    verdict=$reason
}

# Runs the demote or the stop.
drain()
{
    timed get_verdict
    case $__OCF_ACTION:$verdict in
    demote:leave | demote:stay) demote_is_spurious && verdict=stay ;;
    esac
    if [ "$verdict" = leave ] && ! ocf_is_ms; then
        stop_unless_unmigrated
    else
        timed call_kemarid_with_nodes "$__OCF_ACTION" "verdict=$verdict" \
            if-stuck=report
    fi
    rc=$?
    [ "$rc" -eq "$HANDOVER_PENDING" ] || return "$rc"
    # Any other failure would get the node fenced. kemarid hands over later.
    if ! exclusively block; then
        ocf_log warn "${reason:-}"
        return "$OCF_SUCCESS"
    fi
    finish_drain </dev/null >/dev/null 2>&1 &
    # After a timeout, Pacemaker would also kill finish_drain.
    [ $((DEADLINE_S - $(date +%s))) -lt 8 ] || find_root_cause
    ocf_exit_reason "%s" "${reason:-}"
    return "$OCF_ERR_GENERIC"
}
