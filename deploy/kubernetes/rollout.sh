#!/bin/sh
# Replaces the outdated pods of the StatefulSet "kvorum", and of further shards, one at a time, and waits until
# all pods are ready.
# Arguments go to kubectl: rollout.sh --namespace shop. It is safe to interrupt this and to run it again.
# It starts with a pod that is already down, and ends with the leader. After ROLLOUT_TIMEOUT without progress, it exits with 1.
# It needs permission to get and list StatefulSets and pods, and to create pods/eviction. Without pods/exec, it cannot
# find the leader.
#
# Pods are evicted, not deleted, so the API server checks each step against the disruption budget.
# A rolling update would not do: the initial members must start in parallel, and with that policy the
# StatefulSet controller updates a pod even while another is down.
set -eu

# The first shard's StatefulSet, which a Helm release may name differently.
main=${ROLLOUT_NAME:-kvorum}
# Longest wait for one pod, in seconds.
timeout=${ROLLOUT_TIMEOUT:-600}
set_fields='{.metadata.namespace} {.metadata.generation} {.spec.replicas} '
set_fields=$set_fields'_{.status.observedGeneration} _{.status.availableReplicas} {.status.updateRevision}'
pod_fields='{range .items[*]}{.metadata.name} {.metadata.uid} {.metadata.labels.controller-revision-hash} '
pod_fields=$pod_fields'_{.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp} '
pod_fields=$pod_fields'{.status.conditions[?(@.type=="PodScheduled")].message}{"\n"}{end}'

# Whether the pod $name is the leader. Without permission to ask, no pod is.
leads() {
  kubectl "$@" exec "$name" -- kvorum status </dev/null 2>/dev/null | grep -Eq "(^| )$name(-[0-9a-f]+)? +leader "
}

# Rolls out the StatefulSet $set.
roll_out() {
  deadline=$(($(date +%s) + timeout))
  reported=
  while :; do
    # Each field that may be empty is prefixed with an underscore.
    state=$(kubectl "$@" get statefulset "$set" -o "jsonpath=$set_fields")
    pods=$(kubectl "$@" get pods -l "app.kubernetes.io/name=$set" -o "jsonpath=$pod_fields")
    read -r namespace generation replicas observed available revision <<END
$state
END
    ready=0 down='' next='' after_next='' next_down=''
    while read -r name uid pod_revision condition unscheduled; do
      [ -n "$condition" ] || continue
      if [ "$condition" = _True ]; then ready=$((ready + 1)); else down="$down $name"; fi
      [ -z "$unscheduled" ] || down="$down (no machine for it, see docs/operations/kubernetes.md#placement: $unscheduled)"
      [ "$pod_revision" != "$revision" ] || continue
      case $condition in
        _True) after_next=$next next="$name $uid" ;;
        _ | _False | _Unknown) next_down="$name $uid" ;;
      esac
    done <<END
$pods
END

    # An outdated pod that is down goes first: replacing it costs no vote, and may repair it.
    if [ "$observed" != "_$generation" ]; then
      next='' reason='the controller has not seen the change'
    elif [ -n "$next_down" ]; then
      next=$next_down
    elif [ -n "$down" ]; then
      next='' reason="not ready:$down"
    elif [ "$ready" != "$replicas" ] || [ "$available" != "_$replicas" ]; then
      next='' reason='not all pods have been ready for minReadySeconds'
    elif [ -z "$next" ]; then
      echo "all $replicas pods of $set are up to date and ready"
      return
    elif [ -n "$after_next" ] && name=${next% *} && leads "$@"; then
      # The leader goes last, so that leadership moves once, and to an updated pod.
      next=$after_next
    fi

    if [ -n "$next" ]; then
      name=${next% *}
      eviction=$(printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"},%s}' \
        "$name" "\"deleteOptions\":{\"preconditions\":{\"uid\":\"${next#* }\"}}")
      path=/api/v1/namespaces/$namespace/pods/$name/eviction
      if reason=$(echo "$eviction" | kubectl "$@" create --raw "$path" -f - 2>&1); then
        echo "replacing $name"
        deadline=$(($(date +%s) + timeout))
        continue
      fi
    fi
    [ "$reason" = "$reported" ] || echo "waiting: $reason"
    reported=$reason
    if [ "$(date +%s)" -ge "$deadline" ]; then
      echo "stopped after $timeout s without progress: $reason; see kubectl logs, then run this again" >&2
      exit 1
    fi
    sleep 1
  done
}

# Without permission to list StatefulSets, kubectl prints an error, and only the first shard is rolled out.
shards=$(kubectl "$@" get statefulsets -l "app.kubernetes.io/part-of=$main" -o 'jsonpath={.items[*].metadata.name}') ||
  case $(kubectl "$@" auth can-i list statefulsets) in
    no*) shards= ;;
    *) exit 1 ;;
  esac
for set in "$main" $shards; do roll_out "$@"; done
