#!/bin/sh
# Replaces the pods of kubernetes.yaml one at a time, in kubectl's current namespace. See docs/operating/kubernetes.md.
# It deletes a pod only after all three have been ready for minReadySeconds. You may stop it, and run it again.
set -eu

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
