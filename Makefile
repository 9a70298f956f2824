# `make demo` runs the demo, `make test` the quick tests. Each target creates the virtual environment if it is missing.

# `make test PYTHON=/opt/python VENV=/tmp/other` uses another Python.
PYTHON := python3.15 python3
VENV := .venv
BIN := $(VENV)/bin
BENCH := all --against stock
CHAOS := --seeds 1-20
FIGURES := measure
FIX_FAILOVER :=
FUZZ_API := --max-examples 200
HISTORIES := --seeds 1-20
INTERPRETED := not long
MINUTES ?= 30
MUTANTS :=
SAMPLE := --seed 1 --count 300
PROGRAMS := --seeds 1-50
SIMULATE := --seeds 200

# The tests start hundreds of processes. With this variable, each would compile again all that it imports.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: demo test test-wide test-failover test-system test-campaigns test-slow test-long soak lint style types check-pages check-programs docs docs-serve screenshots bench simulate remedies chaos programs fuzz-api \
	histories test-deploy figures fix-failover distance mutants mutants-main-job mutants-engine \
	wheel compiled interpreted test-compiled test-interpreted format lock clean

# It uses the full environment if there is one, and otherwise installs only what raftbook needs to run.
demo: $(or $(wildcard $(VENV)/ready),$(VENV)/light)
	$(BIN)/raftbook demo

# The tiers of tests; see tests/tiers.py. The numbers of processes are for two cores.
PYTEST := $(BIN)/python -m pytest --dist loadgroup

# By default, xdist runs the smallest groups last. Here those are the tests with real nodes, which take longest.
test: $(VENV)/collected-quick
	$(PYTEST) --numprocesses 2 --no-loadscope-reorder -m quick

test-wide: $(VENV)/collected
	$(PYTEST) --numprocesses 2 -m wide

# Real nodes are cut off, killed and paused while clients trade.
test-failover: $(VENV)/ready
	$(BIN)/python -m pytest --verbose tests/system/test_partitions.py tests/system/test_failover.py

test-system: $(VENV)/collected
	$(PYTEST) --numprocesses 3 -m system

test-campaigns: $(VENV)/collected
	$(PYTEST) --numprocesses 2 -m campaign

# The last three in one run, which is faster: some tests wait, while others compute.
test-slow: $(VENV)/collected
	$(PYTEST) --numprocesses 3 --no-loadscope-reorder -m "wide or system or campaign"

# These run alone, since their three nodes and their many clients need both cores.
ALONE := tests/system/test_storm.py tests/system/crowd \
	tests/system/chaos/test_chaos.py::test_the_current_client_succeeds_wherever_the_last_release_does
test-long: $(VENV)/collected
	$(PYTEST) --numprocesses 2 -m long $(addprefix --deselect ,$(ALONE))
	$(BIN)/python -m pytest -m long $(ALONE)

# Executes the manual's commands on Debian machines with systemd. Needs root; see docs/testing.md.
test-deploy: $(VENV)/ready
	$(BIN)/python -m tests.deploy.operations

# Runs the random tests with new seeds, on one core. It prints each failure as a command that repeats it.
soak: $(VENV)/ready
	$(BIN)/python -m tools.soak --minutes $(MINUTES)

# pytest compiles the tests when it first sees them. Without this step, each of its processes would do so.
$(VENV)/collected $(VENV)/collected-quick: $(VENV)/ready
	$(BIN)/python -m pytest --collect-only --quiet --quiet $(if $(filter %-quick,$@),-m quick) > $@.log || { cat $@.log; exit 1; }
	@touch $@

lint: style
	$(BIN)/python hatch_build.py --check

style: $(VENV)/ready
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/python tools/generate.py --check

types: $(VENV)/ready
	$(BIN)/mypy
	$(BIN)/mypy tools/generate.py tools/libraries.py tools/soak.py tools/figures tools/pages/declarations.py tools/check_programs.py tools/typed_calls.py

# Lints the JavaScript of the pages, and checks its types. Needs Node.js and npm.
PAGES_BIN := tools/pages/node_modules/.bin
check-pages: $(VENV)/ready tools/pages/node_modules/ready
	$(PAGES_BIN)/biome lint --config-path tools/pages --error-on-warnings raftbook
	$(BIN)/python -m tools.pages.declarations
	$(PAGES_BIN)/tsc --project tools/pages

# Runs Pyright, the type checker of VS Code, on the README's programs and the examples. Needs Node.js and npm.
check-programs: $(VENV)/ready tools/pages/node_modules/ready
	$(BIN)/python tools/check_programs.py

tools/pages/node_modules/ready: tools/pages/package.json tools/pages/package-lock.json
	@command -v npm >/dev/null || { echo 'This needs Node.js 26 and npm: see https://nodejs.org/en/download.' >&2; exit 1; }
	cd tools/pages && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error
	@touch $@

# Writes site/. Open site/index.html; it needs no server and no network.
docs: $(VENV)/ready
	NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs build --strict

# Serves the pages at http://127.0.0.1:8000 while you write, and builds them again after each change.
docs-serve: $(VENV)/ready
	NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs serve

# Takes all pictures of docs/images again, from venues of its own. Needs chromium, and some minutes.
screenshots: $(VENV)/ready
	folder=$$(mktemp -d) && trap 'rm -r "$$folder"' EXIT && \
	for script in tests/browser/*screenshots.py; do $(BIN)/python -m tests.browser.$$(basename $$script .py) "$$folder" || exit; done && \
	for picture in docs/images/*.png; do cp "$$folder/$${picture##*/}" $$picture || exit; done

# BENCH="cluster --seconds 30" measures only that.
bench: $(VENV)/ready
	$(BIN)/raftbook bench $(BENCH)

# Measures for about 15 minutes, and writes the figures of capacity.md and the README. Needs `make compiled`, etcd and
# PostgreSQL. FIGURES=again compares a second run with them, FIGURES=render only writes them; see docs/benchmarks.md.
figures: $(VENV)/ready
	$(BIN)/python -m tools.figures $(FIGURES)

# SIMULATE="--seed 7 --story" shows every message of one run.
simulate: $(VENV)/ready
	$(BIN)/raftbook simulate $(SIMULATE)

# Finds a seed that fails without each remedy, and writes the table of DESIGN.md. Takes some minutes.
remedies: $(VENV)/ready
	$(BIN)/raftbook simulate --remedies --write raftbook/extras/simulator/DESIGN.md

# CHAOS="--seeds 7 --nodes 5 --story" repeats one run, and shows what happens. CHAOS="--interface participants"
# and CHAOS="--scenario main-job" run only participants; see docs/testing.md.
chaos: $(VENV)/ready
	$(BIN)/python -m tests.system.chaos $(CHAOS)

# Plays busy, slow, canceled and forked programs against the client. PROGRAMS="--seeds 7 --story" repeats one.
programs: $(VENV)/ready
	$(BIN)/python -m tests.system.chaos.programs $(PROGRAMS)

# Trades while disks fill, histories are locked or restored, and nodes crash. Needs root. HISTORIES="--seeds 7 --story" repeats one run.
histories: $(VENV)/ready
	$(BIN)/python -m tests.system.chaos.histories $(HISTORIES)

# QuickFIX trades for ten minutes while its node and the leader are killed. FIX_FAILOVER="--rounds 2 --round-s 10" is shorter.
fix-failover: $(VENV)/ready
	$(BIN)/python -m tests.system.fix_engines.installation
	$(BIN)/python -m tests.system.fix_engines.failover $(FIX_FAILOVER)

# Measures orders and failovers with 1, 40 and 150 ms between the nodes. DISTANCE="--round-trip-ms 80" measures your own.
distance: $(VENV)/ready
	$(BIN)/python -m tests.system.distance $(DISTANCE)

# Sends a real node what its OpenAPI document allows and forbids. FUZZ_API="--seed 7 --max-examples 20" repeats a run.
fuzz-api: $(VENV)/ready
	$(BIN)/python -m tests.fuzzing $(FUZZ_API)

# Puts one small fault at a time into the code, and lists the faults that no test notices. With MUTANTS, only the engine's.
mutants: $(if $(MUTANTS),,mutants-main-job) mutants-engine

# Tries a sample of the faults on the way of orders, in the history's decisions, in the client's rules of doubt and order,
# in an instance's relay, in `watch`, the gradual stop and the back-off, and in the rules for removed nodes and wrong clocks.
# Takes some minutes. SAMPLE="--parts history --seed 2 --count 100" draws another, and SAMPLE="'sequencer.*'" tries one whole file.
mutants-main-job: $(VENV)/ready interpreted
	$(BIN)/python -m tools.mutants $(SAMPLE)

# Tries all faults in a copy of the engine (mutants/). Takes an hour on two cores, and continues where it was stopped.
# MUTANTS="raftbook.engine.trading.auction.*" tries those of one file; `.venv/bin/mutmut show NAME` shows one.
mutants-engine: $(VENV)/ready interpreted
	$(BIN)/mutmut run --max-children 2 $(MUTANTS)
	$(BIN)/mutmut results

# Compiles the engine with mypyc. This takes some minutes, and needs a C compiler. After that, this checkout runs the
# compiled modules, even if you change their sources. `make compiled` compiles again, `make interpreted` removes them.
compiled: $(VENV)/ready interpreted
	$(BIN)/python hatch_build.py .

interpreted:
	rm -f *.so
	find raftbook -name "*.so" -delete

# Builds a compiled manylinux wheel into dist/, for this processor and this version of Python.
# dist/wheel.lock names it with its hash. See docs/operating/setups.md.
wheel: override VENV := build/wheel
wheel:
	rm -f dist/raftbook-*manylinux*.whl dist/wheel.lock
	$(NEW_VENV)
	$(VENV)/bin/pip install --quiet "auditwheel>=6" patchelf
	RAFTBOOK_COMPILED=1 $(VENV)/bin/pip wheel --quiet --no-deps --wheel-dir $(VENV) .
	PATH="$$PWD/$(VENV)/bin:$$PATH" auditwheel repair --wheel-dir dist $(VENV)/raftbook-*.whl
	sha256sum ./dist/raftbook-*manylinux*.whl | awk '{ print $$2 " --hash=sha256:" $$1 }' > dist/wheel.lock
	@cat dist/wheel.lock

test-compiled: compiled
	$(MAKE) test test-wide

# Runs the tests that cannot run compiled. INTERPRETED=long runs the long ones among them.
test-interpreted: $(VENV)/collected interpreted
	$(PYTEST) --numprocesses 2 -m "interpreted and $(INTERPRETED)"

format: $(VENV)/ready
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

# Keeps the locked versions that still fit; `make lock UPGRADE=--upgrade` renews them.
LOCK := $(BIN)/uv pip compile --universal --python-version 3.15 --generate-hashes --no-config --quiet \
	--custom-compile-command "make lock" $(UPGRADE)
lock: $(VENV)/ready
	$(LOCK) --output-file requirements-installer.lock --group installer
	$(LOCK) pyproject.toml --output-file requirements.lock --extra postgres
	$(LOCK) pyproject.toml --output-file requirements-dev.lock --group dev --extra bench --extra parquet --extra postgres --constraint requirements.lock

clean: interpreted
	rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .hypothesis build dist mutants site tools/pages/node_modules tools/pages/generated.d.ts

define NEW_VENV
	@for python in $(PYTHON); do \
		$$python -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || continue; \
		exec $$python -m venv --clear $(VENV); \
	done; \
	echo 'raftbook needs Python 3.15 or newer, with its venv module. `uv python install 3.15` fetches it.' >&2; exit 1
endef

# The locked packages of the image, without its driver for PostgreSQL.
$(VENV)/light: requirements.lock pyproject.toml
	$(NEW_VENV)
	@sed '/^psycopg/,/# via/d' requirements.lock > $@.lock
	$(BIN)/python -m pip install --quiet --no-compile --no-deps --require-hashes --requirement $@.lock
	RAFTBOOK_COMPILED=0 $(BIN)/python -m pip install --quiet --no-deps --editable .
	@touch $@

# Created again whenever one of these files has changed. uv takes a tenth of pip's time. If uv cannot reach the package
# index that pip is configured for, pip installs the packages. hdrhistogram comes last and may fail: on the newest Python,
# it has no wheel, and needs a C compiler.
$(VENV)/ready: requirements-dev.lock requirements-installer.lock pyproject.toml
	$(NEW_VENV)
	$(BIN)/python -m pip install --quiet --require-hashes --requirement requirements-installer.lock
	@sed '/^hdrhistogram/,/# via/d' requirements-dev.lock > $@.lock
	$(BIN)/uv pip install --quiet --compile-bytecode --python $(BIN)/python --require-hashes --requirement $@.lock \
		|| $(BIN)/python -m pip install --quiet --no-deps --require-hashes --requirement $@.lock
	@$(BIN)/python -m pip install --quiet --no-deps --require-hashes --requirement requirements-dev.lock 2> $@.log \
		|| echo 'hdrhistogram was not installed (see $@.log). Only the benchmarks and their tests need it.' >&2
	$(BIN)/python -m pip install --quiet --no-deps --no-build-isolation --editable .
	@touch $@
