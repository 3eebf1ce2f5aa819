# shellcheck shell=sh
# SPDX-License-Identifier: GPL-2.0-or-later
#
# The part of ocf:kemari:vm that keeps a demote or a stop from ending a guest
# that is meant to run. It uses the agent's functions and variables.
#
# A copy can take hours. An action must not wait so long, because Pacemaker
# recovers nothing else meanwhile. So the action fails, with on-fail=block, and
# goes on in the background. on-fail=block is set only for that failure: a node
# whose QEMU can't be killed has to be fenced, or its standby waits for ever.

PRIMITIVE="//primitive[@id='$RESOURCE']"
NODE_STATE="//node_state[@uname='$NODE']"
BLOCK_NOTE="on-fail is set by Kemari during a drain"
NOT_CONNECTED=102 # exit codes of cibadmin
NO_SUCH_OBJECT=105
TIMED_OUT=124 # of timeout(1)
SCORE_OWNER=10000 # KMR_SCORE_OWNER
SCORE_WAIT_S=30
RETRY_TIMEOUT_MS=7000
# Pacemaker gives up its shutdown after 20 minutes (shutdown-escalation), and
# then the node is fenced. A clean shutdown of the guest is better than that.
SHUTDOWN_WAIT_S=900

cib()
{
    timeout 10 cibadmin "$@" 2>/dev/null
}

cib_has()
{
    cib --query --no-children --xpath "$1" >/dev/null
}

# This is false, too, if the CIB can't be read.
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

# Runs a command, and takes its time off the action's timeout.
timed()
{
    began=$(date +%s%3N)
    "$@"
    set -- $?
    TIMEOUT_MS=$((TIMEOUT_MS - $(date +%s%3N) + began))
    return "$1"
}

# ---- a demote for a missing score ----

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

# The injected result stands in for the one that the pending demote replaced.
# If the scheduler does not answer in time, the guest stays.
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

# When a node joins, the CIB can lack the attributes of other nodes for a
# moment. Pacemaker then demotes their primaries for want of a score. The score
# may be back by now, so only the scheduler can tell whether that was the cause.
demote_is_mistaken()
{
    ! names_this_node "${OCF_RESKEY_CRM_meta_notify_stop_uname:-} \
${OCF_RESKEY_CRM_meta_notify_promote_uname:-}" || return
    case $(timeout 5 attrd_updater --query --name "master-$RESOURCE" \
        --node "$NODE" 2>/dev/null) in
    *"value=\"$SCORE_OWNER\""*) ;;
    *value=\"[-0-9]*) return 1 ;; # the guest has left already
    esac
    ! timed await_score || timed would_stay_promoted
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

# Fails if the operator has chosen another on-fail. It has to be an attribute
# of <op>: anywhere else failure-timeout would end the block.
block()
{
    op="$PRIMITIVE/operations/op[@name='$__OCF_ACTION']"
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

# The resource is disabled or deleted, the quorum is lost and the policy says
# stop, the whole cluster shuts down, or this node can't wait any longer.
must_end()
{
    shutdown="nvpair[@name='shutdown'][@value>0]"
    is_to_end || cib_has "/cib[not($PRIMITIVE) or \
(@have-quorum=0 and not(//nvpair[@name='no-quorum-policy']\
[@value='freeze' or @value='ignore'])) or \
$NODE_STATE//${shutdown}[@value<$(($(date +%s) - SHUTDOWN_WAIT_S)) or \
not(//node_state[@crmd!='offline'][@crmd!='0'][not(.//$shutdown)])]]"
}

# This node is in standby, and not all are. The guest then waits, even if no
# other node can take it now.
only_some_in_standby()
{
    standby="instance_attributes/nvpair[@name='standby']\
[@value='on' or @value='true' or @value='yes' or @value='1']"
    cib_has "//nodes[node[@uname='$NODE']/$standby][node[not($standby)]]" &&
        ! must_end
}

ask_briefly()
{
    TIMEOUT_MS=$RETRY_TIMEOUT_MS
    ask_kemarid demote if-stuck=report
    set -- $?
    TIMEOUT_MS=${OCF_RESKEY_CRM_meta_timeout:-$TIMEOUT_MS}
    return "$1"
}

# Succeeds when the guest has left or ended. Fails when the operator has cleaned
# the failure up, or Pacemaker is gone. The demote is repeated because a
# restarted kemarid does not know of it.
await_departure()
{
    while sleep 1; do
        cib_has "$failure"
        case $? in
        "$NO_SUCH_OBJECT") return 1 ;;
        "$NOT_CONNECTED") pidof pacemakerd >/dev/null || return 1 ;;
        esac
        if must_end; then
            ask_kemarid stop if-stuck=end-now && return
        elif ask_briefly; then
            # A node that shuts down gets no stop after the cleanup.
            if names_this_node "${OCF_RESKEY_CRM_meta_notify_stop_uname:-}"; then
                ask_kemarid stop if-stuck=report || continue
            fi
            return 0
        fi
    done
}

finish_drain()
{
    failure=$(failure_of "$__OCF_ACTION" "$NODE_STATE")
    TIMEOUT_MS=${OCF_RESKEY_CRM_meta_timeout:-$TIMEOUT_MS}
    # Pacemaker records the failure only after the agent has exited.
    for _ in $(seq 30); do
        cib_has "($failure)[not(@op-status=-1)]" && break
        sleep 1
    done
    if await_departure; then
        while cib_has "$failure"; do
            timeout 60 crm_resource --cleanup --resource "$RESOURCE" \
                --node "$NODE"
            sleep 2
        done
    fi
    unblock
}

# A demote or a stop. Arguments as for ask_kemarid.
drain()
{
    if timed only_some_in_standby; then
        set -- "$@" waits=1
    fi
    timed ask_kemarid_with_nodes "$@" if-stuck=report
    rc=$?
    [ "$rc" -eq "$STILL_HERE" ] || return "$rc"
    if timed must_end || ! timed block; then
        ask_kemarid_with_nodes "$@" if-stuck=end-now
        return
    fi
    ocf_exit_reason "%s" "${reason:-}"
    finish_drain </dev/null >/dev/null 2>&1 &
    return "$OCF_ERR_GENERIC"
}
