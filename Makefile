# The targets create their environment in .venv on first use.
# To use another interpreter: make test PYTHON=python3.14

PYTHON ?= python3
ARGS ?=
VENV := .venv
BIN := $(VENV)/bin
# The newest Python that we have tested. For a later one, some pins would have no wheel.
# .python-version, .github/, docker/, the README and docs/install.md name it too.
NEWEST := 3.15
# The oldest Python that p2pkit runs on, because the playground's Pyodide has it.
OLDEST := 3.14
OLDEST_PYTHON := $(or $(P2PKIT_OLDEST_PYTHON),python$(OLDEST))
CHECK_NEWER := import sys; newest = tuple(map(int, "$(NEWEST)".split("."))); \
	print("yes" if sys.version_info[:2] > newest else "")
# With `=`, these are expanded in a recipe, when the environment exists.
IS_NEWER = $(shell $(BIN)/python -c '$(CHECK_NEWER)')
PINS = $(if $(IS_NEWER),,-c constraints.txt)
PIP_INSTALL = $(BIN)/python -m pip -qq --disable-pip-version-check install --no-compile $(PINS)
SITE := $(BIN)/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))'
COMPILE := $(BIN)/python -W ignore -m compileall -qq -j 0 -x 'site-packages/.*/tests/'
# Each stage ends with its slowest tests and files.
PYTEST := $(BIN)/pytest --durations=5
# deno.json lists the files to check. The variable turns off Deno's online update check.
DENO := DENO_NO_UPDATE_CHECK=1 $(BIN)/deno

# Without cached bytecode, every host process would recompile every module.
unexport PYTHONDONTWRITEBYTECODE

# Markers select the tests, so a new test of the kit without any runs in `make test`.
USUAL := not (thorough or installs or site)
FAST := (essential or not (slow or addon)) and $(USUAL)
SLOW := not essential and (slow or addon) and $(USUAL)
# Every test is marked `alone`, or belongs to exactly one of these three groups.
COMPUTING := not (sockets or browser or alone)
WAITING := sockets and not (browser or alone)
BROWSING := browser and not alone

SMOKE_TESTS := $(addprefix tests/,core faults sim docs/test_examples.py)
NOTEBOOKS := $(wildcard notebooks/*.ipynb)
LECTURE_TESTS := tests/notebooks/run_lectures.py
WITH_LECTURES := -o python_files="test_*.py $(notdir $(LECTURE_TESTS))"
# The students' versions. The solved ones run every check, which takes minutes.
LABS := $(wildcard labs/*.ipynb)
FIRST_LAB := $(wildcard labs/lab0_*.ipynb)
SOLVED_LABS := $(wildcard labs/source/*/*.ipynb)
NBVAL := --nbval-lax --nbval-current-env --nbval-cell-timeout=120 --timeout=240 \
	-p tests.support.kernel_transport

.PHONY: help env lab nbgrader test test-oldest test-all course thorough \
	quick smoke lint style types conventions fmt notebooks browser docs-build docs bench image docker-test wheel-test \
	windows-test playground playground-test mutants clean

help:
	@echo "make lab          JupyterLab with the lectures and labs (ARGS=--no-browser is passed on)"
	@echo "make smoke        the core, the drivers and the manual's examples, in seconds"
	@echo "make quick        the part of make test that needs no cluster of processes or browser"
	@echo "make test         ruff, the kit's fast tests and the README's promises: a few minutes"
	@echo "make test-all     the rest: mypy, the add-ons, the tests marked slow, and make course"
	@echo "make test-oldest  make test with Python $(OLDEST), in an environment of its own"
	@echo "make course       the lectures and lab notebooks that make test leaves out"
	@echo "make thorough     large sizes and more seeds, before a release"
	@echo "make lint         ruff, Deno, mypy and the repository's conventions; make fmt formats"
	@echo "make notebooks    run the lectures, store their outputs, redraw the README's and the gallery's pictures"
	@echo "make docs         the site, in site/"
	@echo "make playground   only the playground, in build/playground/; make playground-test tests it"
	@echo "make image        the Docker image; make docker-test tests it"
	@echo "make wheel-test   install the wheel into an empty environment and try it"
	@echo "make windows-test install on a Windows Python under Wine and try it"
	@echo "make bench        what users wait for, beside the last release"
	@echo "make nbgrader, make browser, make mutants, make clean"

# --- environment ------------------------------------------------------------------

env: $(VENV)/.dev

$(BIN)/pip:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 14) and "p2pkit needs Python $(OLDEST) or newer: make PYTHON=python$(NEWEST)")'
	$(PYTHON) -m venv $(VENV)

$(VENV)/.student $(VENV)/.dev: $(VENV)/.%: pyproject.toml constraints.txt | $(BIN)/pip
	@echo "Installing into $(VENV): about a minute, once."
	@$(if $(IS_NEWER),echo "We have tested Python only up to $(NEWEST): installing without the pins of constraints.txt.")
	@$(PIP_INSTALL) --upgrade pip
	$(PIP_INSTALL) -e '.[$*]'
	@$(COMPILE) $(VENV)/lib p2pkit || true    # some packages ship templates that do not compile
	@touch $@ $(VENV)/.student

$(VENV)/.docs $(VENV)/.bench: $(VENV)/.%: $(VENV)/.dev
	$(PIP_INSTALL) -e '.[$*]'
	@touch $@

# nbgrader installs Jupyter extensions, which must not appear in the browser tests. It
# therefore gets a separate environment, which can import the packages of the main one.
$(VENV)/.nbgrader: $(VENV)/.dev
	$(BIN)/python -m venv --without-pip $(VENV)/nbgrader
	@$(SITE) | sed "s/.*/import site; site.addsitedir('&')/" \
		> $$($(patsubst $(BIN)/%,$(VENV)/nbgrader/bin/%,$(SITE)))/everything.pth
	$(patsubst $(BIN)/%,$(VENV)/nbgrader/bin/%,$(PIP_INSTALL)) nbgrader
	@touch $@

# Two libraries of docs/real-bugs.md, in a folder that only their tests import from.
# aioraft-ng asks for a gRPC that has no wheel for our Pythons, and runs with a later one.
$(VENV)/.raft: $(VENV)/.dev
	$(PIP_INSTALL) --upgrade --target $(VENV)/raft consensual grpcio protobuf
	$(PIP_INSTALL) --upgrade --target $(VENV)/raft --no-deps aioraft-ng
	@touch $@

# `make mutants` uses only Cosmic Ray's operators, whose dependencies are installed.
$(VENV)/.mutants: $(VENV)/.dev
	$(PIP_INSTALL) --upgrade --target $(VENV)/mutants --no-deps cosmic-ray
	@touch $@

# Debian 12 has only Compose 1, which cannot start docker/compose.yaml.
$(VENV)/.compose: | $(BIN)/pip
	@docker compose version >/dev/null 2>&1 || \
		docker-compose version --short 2>/dev/null | grep -qv '^1\.' || \
		micromamba create -qy -p "$(CURDIR)/$(VENV)/compose" -c conda-forge docker-compose=5.5.1 || \
		{ echo "'docker compose' does not run; install Docker's Compose plugin, or micromamba"; exit 1; }
	@touch $@

# --- everyday targets -------------------------------------------------------------

lab: $(VENV)/.student
	$(BIN)/p2pkit lab $(ARGS)

# CPU-bound tests and browsers get one core each. Tests of processes and sockets mostly
# wait, so more files run at a time; the few browser tests of `make test` join them.
test: style
	$(PYTEST) -m "$(FAST) and $(COMPUTING)" -n 2 --dist worksteal $(WITH_LECTURES)
	$(PYTEST) -m "$(FAST) and ($(WAITING) or $(BROWSING))" -n 3 --dist loadfile
	$(PYTEST) $(NBVAL) $(FIRST_LAB)

test-oldest: | $(BIN)/pip
	$(MAKE) --no-print-directory VENV=$(VENV)/python$(OLDEST) PYTHON="$(OLDEST_PYTHON)" test

# Only what `make test` leaves out: `make test test-all` runs everything once.
test-all: env
	$(MAKE) --no-print-directory -j 2 nbgrader types
	$(PYTEST) -m "$(SLOW) and $(COMPUTING)" -n 2 --dist worksteal --timeout=300
	$(PYTEST) -m "$(SLOW) and $(WAITING)" -n 4 --dist loadfile
	$(PYTEST) -m "$(SLOW) and $(BROWSING)" -n 2 --dist loadfile
	$(PYTEST) -m "alone and $(USUAL)"
	$(MAKE) --no-print-directory course

# Lectures often wait for real clusters, so three run at a time.
course: env
	$(PYTEST) -m "$(SLOW)" -n 3 --dist worksteal $(LECTURE_TESTS)
	$(PYTEST) $(NBVAL) -n 3 --dist loadfile $(filter-out $(FIRST_LAB),$(LABS))

thorough: test-oldest nbgrader $(VENV)/.raft
	$(PYTEST) -m "hypothesis and not thorough" --hypothesis-profile=many -n 2
	$(PYTEST) -m "thorough and not (installs or site) and $(COMPUTING)" -n 2 --dist worksteal
	$(PYTEST) -m "thorough and not (installs or site) and (sockets or browser or alone)"
	$(PYTEST) -m "thorough and installs" tests/package/test_versions.py tests/cluster/test_autoreload.py
	$(PYTEST) -m thorough -n 3 --dist worksteal $(LECTURE_TESTS)
	$(PYTEST) $(NBVAL) -n 3 --dist loadfile $(SOLVED_LABS)
	$(MAKE) --no-print-directory docs-build
	$(PYTEST) -m "thorough and site" tests/site
	$(MAKE) --no-print-directory windows-test

nbgrader: $(VENV)/.nbgrader

image:
	docker/build.sh

# All lectures inside the container: make docker-test ARGS="-m installs"
docker-test: env $(VENV)/.compose image
	PATH="$(CURDIR)/$(VENV)/compose/bin:$$PATH" $(PYTEST) -m "installs and not thorough" -rP tests/docker $(ARGS)

# Installs the wheel into an empty environment, so it needs the package index.
wheel-test: env
	$(PYTEST) -m "installs and not thorough" tests/package

# Needs the package index too, and the programs that tests/package/wine.py names.
windows-test: env
	$(PYTEST) -m installs -rP tests/package/test_windows.py

smoke: env
	$(BIN)/pytest -q -m "$(FAST)" -n 2 $(SMOKE_TESTS)

quick: env
	$(PYTEST) -m "$(FAST) and $(COMPUTING)" -n 2 --dist worksteal

lint: style types conventions

style: env
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(DENO) lint --quiet
	$(DENO) fmt --quiet --check

types: env
	$(BIN)/mypy

conventions: env
	$(BIN)/pytest -q tests/repository

fmt: env
	$(BIN)/ruff check --fix --exit-zero
	$(BIN)/ruff format
	$(DENO) fmt --quiet

# --- slower targets ---------------------------------------------------------------

notebooks: env
	$(BIN)/jupyter nbconvert --to notebook --execute --inplace \
		--ExecutePreprocessor.record_timing=False \
		--ExecutePreprocessor.store_widget_state=False \
		--ClearMetadataPreprocessor.enabled=True \
		--ClearMetadataPreprocessor.preserve_cell_metadata_mask="{'tags', 'jupyter', 'slideshow', 'jp-MarkdownHeadingCollapsed'}" \
		--ClearMetadataPreprocessor.preserve_nb_metadata_mask="{('language_info', 'name'), 'kernelspec'}" \
		$(NOTEBOOKS)
	$(BIN)/python -m docs.pictures
	$(PYTEST) -n 2 --dist worksteal $(LECTURE_TESTS)

browser: env
	$(PYTEST) -m "browser and $(USUAL)"

# Reuses the lectures that `make test` and `make course` have executed.
docs-build: $(VENV)/.docs
	$(BIN)/python -m docs.book.execute
	$(BIN)/python -m docs.book.playground --optional
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict

docs: docs-build
	$(PYTEST) -m "site and not thorough" tests/site

# Needs npm, but not the lectures.
playground: env
	$(BIN)/python -m docs.book.playground

playground-test: playground
	$(PYTEST) -m site tests/site/test_playground.py

bench: $(VENV)/.bench
	$(BIN)/python -m benchmarks $(ARGS)

mutants: $(VENV)/.mutants
	PYTHONPATH=$(VENV)/mutants $(BIN)/python -m tests.repository.mutants $(ARGS)

clean:
	rm -rf $(VENV) site build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
