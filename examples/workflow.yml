# Tests a bot with GitHub Actions. Save this as .github/workflows/tests.yml in the bot's repository, and set the
# repository variable RAFTBOOK_GIT_URL to the address from which you cloned raftbook. The tests need no secrets.
name: tests

on: [push, pull_request]

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.15"
      - name: Install
        run: pip install ccxt pytest "git+$RAFTBOOK_GIT_URL"
        env:
          RAFTBOOK_GIT_URL: ${{ vars.RAFTBOOK_GIT_URL }}
          RAFTBOOK_COMPILED: "0"  # Compiling takes minutes, and saves a small test suite only seconds.
      - name: Test
        run: pytest
