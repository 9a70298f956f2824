#!/bin/sh
# Replaces the pods of kubernetes.yaml one at a time. See docs/operating/kubernetes.md.
# It deletes a pod only after all three have been ready for minReadySeconds. You may stop it, and run it again.
set -eu

usage="Usage: $0 [--namespace NAME] [--context NAME]
Replaces the pods of raftbook one at a time. The defaults are kubectl's current namespace and context."

refuse() {
    printf '%s No pod was deleted.\n%s\n' "$1" "$usage" >&2
    exit 2
}

namespace='' context=''
while [ $# -gt 0 ]; do
    option=${1%%=*}
    case $1 in
        -h | --help) printf '%s\n' "$usage"; exit ;;
        -n=* | --namespace=* | --context=*) name=${1#*=} ;;
        -n | --namespace | --context) name=${2-}; [ $# -eq 1 ] || shift ;;
        *) refuse "The argument '$option' is not known." ;;
    esac
    shift
    # kubectl takes an empty name, as from an unset variable, for the current one.
    case $name in '' | -*) refuse "$option needs a name." ;; esac
    if [ "$option" = --context ]; then context=$name; else namespace=$name; fi
done

kubectl() {
    command kubectl "$@" ${namespace:+"--namespace=$namespace"} ${context:+"--context=$context"}
}

pods="raftbook-3 raftbook-2 raftbook-1"
strategy=$(kubectl get statefulset raftbook --output 'jsonpath={.spec.updateStrategy.type}')
if [ "$strategy" != OnDelete ]; then
    echo "Kubernetes could replace a second pod meanwhile. Apply the updateStrategy of kubernetes.yaml first." >&2
    exit 1
fi
wait_s=$(kubectl get statefulset raftbook --output 'jsonpath={.spec.minReadySeconds}')
: "${wait_s:?the StatefulSet raftbook needs minReadySeconds, as in kubernetes.yaml}"

# This asks the pods, since the StatefulSet's status can be out of date. A pod that is being deleted can still be ready.
all_are_ready() {
    state='{.metadata.deletionTimestamp}{.status.conditions[?(@.type=="Ready")].status}'
    [ "$(kubectl get pods $pods --ignore-not-found --output "jsonpath={range .items[*]}$state,{end}")" = True,True,True, ]
}

wait_for_all() {
    echo "Waiting until all three pods have been ready for $wait_s s. \`kubectl get pods\` shows them."
    ready_s=0
    while true; do
        if ! all_are_ready; then
            ready_s=0
        elif [ "$ready_s" -ge "$wait_s" ]; then
            return
        else
            ready_s=$((ready_s + 2))
        fi
        sleep 2
    done
}

for pod in $pods; do
    wait_for_all
    kubectl delete pod "$pod"
done
wait_for_all
echo "All three pods are new and ready."
