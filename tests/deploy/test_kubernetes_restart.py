"""deploy/kubernetes-restart.sh, with a kubectl that replays the pods' states and a sleep that takes no time."""

import json
import os
import re
import shlex
import subprocess

import pytest
import yaml

from tests.deploy.image import ROOT
from tests.tiers import needs_linux

pytestmark = pytest.mark.wide

READY = "True,True,True,"
KUBECTL = """#!/bin/sh
printf '<%s>' "$@" >> arguments; echo >> arguments
case "$1 $2" in
    "get statefulset") case "$5" in *updateStrategy*) echo "$STRATEGY" ;; *) echo "$WAIT_S" ;; esac ;;
    "get pods") read -r state || state=True,True,True,; [ "$state" != error ] && echo "$state" ;;
    "delete pod") echo "$3" >> calls; exit "$DELETE_CODE" ;;
esac
"""


def restart(folder, states, *arguments, wait_s="4", delete_code="0", strategy="OnDelete"):
    """Returns the exit code, and the pauses and deleted pods in their order. After `states`, all pods are ready."""
    needs_linux("a shell script")
    for name, text in {"kubectl": KUBECTL, "sleep": '#!/bin/sh\necho "$1" >> calls', "calls": ""}.items():
        (folder / name).write_text(text)
        (folder / name).chmod(0o700)
    variables = {"PATH": f"{folder}:{os.defpath}", "WAIT_S": wait_s, "DELETE_CODE": delete_code, "STRATEGY": strategy}
    script, lines = ROOT / "deploy/kubernetes-restart.sh", "".join(f"{state}\n" for state in states)
    command = [script, *arguments]
    code = subprocess.run(command, cwd=folder, env=variables, input=lines, text=True, check=False).returncode
    return code, " ".join((folder / "calls").read_text().split())


def test_the_manifest_disables_automatic_pod_replacement():
    *_, stateful_set = yaml.safe_load_all((ROOT / "deploy/kubernetes.yaml").read_text())
    assert stateful_set["spec"]["updateStrategy"] == {"type": "OnDelete", "rollingUpdate": None}


def test_the_manifest_keeps_pods_apart_while_a_machine_is_missing():
    *_, stateful_set = yaml.safe_load_all((ROOT / "deploy/kubernetes.yaml").read_text())
    (spread,) = stateful_set["spec"]["template"]["spec"]["topologySpreadConstraints"]
    assert (spread["maxSkew"], spread["whenUnsatisfiable"]) == (1, "DoNotSchedule")
    assert spread["minDomains"] == stateful_set["spec"]["replicas"]


def test_the_manuals_patch_sets_the_update_strategy_of_the_manifest():
    *_, stateful_set = yaml.safe_load_all((ROOT / "deploy/kubernetes.yaml").read_text())
    manual = (ROOT / "docs/operating/kubernetes.md").read_text()
    (patch,) = re.findall(r"kubectl patch statefulset raftbook --patch '(.*)'", manual)
    assert json.loads(patch) == {"spec": {"updateStrategy": stateful_set["spec"]["updateStrategy"]}}


@pytest.mark.parametrize(
    ("arguments", "passed_on"),
    [
        (["--namespace", "staging"], "<--namespace=staging>"),
        (["-n=staging"], "<--namespace=staging>"),
        (["--context=a=b", "--namespace=staging"], "<--namespace=staging><--context=a=b>"),
        (["-n", "staging", "--context", "my trial"], "<--namespace=staging><--context=my trial>"),
    ],
)
def test_every_call_of_kubectl_gets_the_given_namespace_and_context(tmp_path, arguments, passed_on):
    assert restart(tmp_path, [], *arguments) == (0, "2 2 raftbook-3 2 2 raftbook-2 2 2 raftbook-1 2 2")
    assert all(call.endswith(passed_on) for call in (tmp_path / "arguments").read_text().splitlines())


@pytest.mark.parametrize("line", ["--help", "-h", "-n staging --help"])
def test_help_prints_the_usage_and_never_calls_kubectl(tmp_path, capfd, line):
    assert restart(tmp_path, [], *line.split()) == (0, "")
    assert capfd.readouterr().out.startswith("Usage:")
    assert not (tmp_path / "arguments").exists()


@pytest.mark.parametrize("line", ["staging", "''", "-n a --dry-run", "-n", "-n ''", "--namespace=", "--context --help"])
def test_an_unknown_argument_or_a_missing_name_is_refused_before_any_call_of_kubectl(tmp_path, capfd, line):
    assert restart(tmp_path, [], *shlex.split(line)) == (2, "")
    assert "Usage:" in capfd.readouterr().err
    assert not (tmp_path / "arguments").exists()


@pytest.mark.parametrize("trouble", ["True,False,True,", "True,True,", "True,True,2027-01-04T12:00:00ZTrue,", "error"])
def test_the_wait_between_deletions_restarts_if_any_pod_was_not_ready(tmp_path, trouble):
    states = [trouble, READY, READY, READY, READY, READY, trouble]
    assert restart(tmp_path, states) == (0, "2 2 2 raftbook-3 2 2 2 2 2 raftbook-2 2 2 raftbook-1 2 2")


def test_a_failed_pod_deletion_aborts_the_restart(tmp_path):
    assert restart(tmp_path, [], delete_code="1") == (1, "2 2 raftbook-3")


def test_no_pod_is_deleted_if_the_manifest_sets_no_wait_time(tmp_path):
    code, calls = restart(tmp_path, [], wait_s="")
    assert code != 0
    assert not calls


def test_no_pod_is_deleted_under_the_rolling_update_strategy(tmp_path):
    assert restart(tmp_path, [], strategy="RollingUpdate") == (1, "")
