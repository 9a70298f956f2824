"""`make soak` shares its time, draws new seeds, and names what failed."""

import re
import subprocess
import sys
from collections import Counter

import pytest

from tools.soak import PROJECT_FOLDER, failure_of, kinds_of_tests, soak

KINDS = {"slow": ["slow {seed}"], "fast": ["one {seed}", "two {seed}"]}


def soaked(duration_s, outcome=lambda command: None):
    """The exit code, and the commands that ran. A slow one takes 10 s, and a fast one 1 s."""
    ran = []

    def run(command):
        ran.append(command)
        return outcome(command)

    return soak(KINDS, duration_s, run, lambda: sum(10 if "slow" in command else 1 for command in ran)), ran


def test_each_test_kind_gets_equal_time_and_alternates_between_its_commands():
    code, ran = soaked(60)
    assert (code, Counter(command.split()[0] for command in ran)) == (0, {"slow": 3, "one": 15, "two": 15})


def test_each_test_kind_runs_at_least_once_even_with_no_time():
    assert len(soaked(0)[1]) == len(KINDS)


def test_each_soak_run_uses_new_seeds():
    first, second = ({command.split()[1] for command in soaked(60)[1]} for _ in range(2))
    assert len(first | second) > len(first) > 1


def test_the_soak_continues_after_a_failure_and_lists_the_failed_commands_last(capsys):
    code, ran = soaked(40, lambda command: "a promise broke" if "slow" in command else None)
    failed, printed = [command for command in ran if "slow" in command], capsys.readouterr().out
    assert (code, len(failed)) == (1, 2)
    assert printed.splitlines()[-3:] == ["These commands repeat the failures:", *failed]
    assert "a promise broke" in printed


def test_ctrl_c_after_a_failure_exits_with_code_1():
    def outcome(command):
        if "slow" not in command:
            raise KeyboardInterrupt
        return "a promise broke"

    assert soaked(60, outcome)[0] == 1


def test_ctrl_c_without_a_failure_exits_with_code_130(capsys):
    def outcome(_command):
        raise KeyboardInterrupt

    assert soaked(60, outcome)[0] == 130
    assert "None of 0 runs failed." in capsys.readouterr().out


def test_a_failure_report_includes_the_output_and_the_exit_code_of_the_command():
    assert failure_of("true") is None
    assert failure_of("WORD=broken sh -c 'echo $WORD >&2; exit 3'") == "broken\nThe exit code was 3."


def test_the_soak_includes_every_test_file_that_uses_hypothesis():
    uses_hypothesis = re.compile(r"^\s*(from|import) hypothesis", re.MULTILINE)
    files = [path for path in PROJECT_FOLDER.glob("tests/**/test_*.py") if uses_hypothesis.search(path.read_text())]
    kinds = kinds_of_tests()
    named = [PROJECT_FOLDER / command.split()[-1] for command in (*kinds["parsers"], *kinds["properties"])]
    assert sorted(named) == sorted(files)


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "shortened"),
    [
        ("simulator", "--steps 5"),
        ("accidents", "--steps 5"),
        ("engine", "--commands 1"),
        ("lives", "--count 0"),
        ("storms", "--count 0"),
        ("parsers", "--collect-only"),
    ],
)
def test_a_shortened_command_of_each_test_kind_succeeds(kind, shortened):
    assert failure_of(f"{kinds_of_tests()[kind][-1].format(seed=1)} {shortened}") is None


@pytest.mark.long
def test_a_seed_chooses_the_examples_of_a_property_test():
    def examples(seed):
        options = ["-qs", "-m", "hypothesis", "--hypothesis-verbosity=verbose", f"--hypothesis-seed={seed}"]
        command = [sys.executable, "-m", "pytest", *options, "tests/vocabulary/test_cursor.py"]
        return subprocess.check_output(command, cwd=PROJECT_FOLDER, text=True).splitlines()[:-1]  # The last has a time.

    assert examples(1) == examples(1) != examples(2)
