"""What `make test-deploy` needs of the manual, and what git does with the secrets that the manual makes."""

import ast
import subprocess

import pytest

from tests.deploy.manual import ROOT, Manual

pytestmark = pytest.mark.quick


def test_the_deploy_test_uses_exactly_the_marked_blocks_of_the_manual():
    named = set()
    for call in ast.walk(ast.parse((ROOT / "tests/deploy/operations.py").read_text())):
        if isinstance(call, ast.Call) and getattr(call.func, "attr", "") in ("block", "follow"):
            named |= {argument.value for argument in call.args if isinstance(argument, ast.Constant)}
    assert named == set(Manual().blocks)


def test_commands_are_extracted_from_a_console_block_and_an_unmatched_substitution_fails(tmp_path):
    (tmp_path / "page.md").write_text("<!-- deploy: greet -->\n```console\n$ echo n1\nn1\n$ true\n```\n")
    manual = Manual(tmp_path)
    assert manual.block("greet", {"n1": "n2"}) == "echo n2\ntrue\n"
    with pytest.raises(AssertionError, match="has no 'n3'"):
        manual.block("greet", {"n3": "n2"})


@pytest.mark.system
@pytest.mark.parametrize("file", ["certs/ca.key", "deploy/secrets/ca.key", "deploy/secrets/read-key", "deploy/.env"])
def test_git_ignores_the_secrets(file):
    subprocess.run(["git", "check-ignore", "--quiet", file], cwd=ROOT, check=True)
