# Everything here sets up its own environment in .venv on first use.
# Another interpreter: make test PYTHON=python3.12

# The system's own Python, if it will do: it is built with optimizations that save a
# third of the time, and that pyenv leaves out.
WILL_DO := import ensurepip, sys; assert sys.version_info >= (3, 11); print(sys.executable)
PYTHON ?= $(shell "$$(command -pv python3)" -c '$(WILL_DO)' 2>/dev/null || echo python3)
ARGS ?=
VENV := .venv
BIN := $(VENV)/bin
PIP_INSTALL := $(BIN)/python -m pip -qq --disable-pip-version-check install --no-compile -c constraints.txt
SITE := $(BIN)/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))'
COMPILE := $(BIN)/python -m compileall -qq -j 0 -x 'site-packages/.*/tests/'

# Sixty-four host processes would each compile every module again.
unexport PYTHONDONTWRITEBYTECODE

USUAL := not thorough and not installs and not site
COMPUTING := not sockets and not alone and not browser
SMOKE_TESTS := $(addprefix tests/,core faults sim docs/test_examples.py)
NOTEBOOKS := $(wildcard notebooks/*.ipynb)
# `make test` runs the lectures that a newcomer opens first, `make course` the others.
LECTURE_TESTS := -n 3 --dist worksteal tests/notebooks/run_lectures.py
FIRST_LECTURES := 00_start_here or 01_reading_the_overlay
# As students get them. With their solutions all checks are made, which takes minutes.
LABS := $(wildcard labs/*.ipynb)
SOLVED_LABS := $(wildcard labs/source/*/*.ipynb)
NBVAL := -n 3 --dist loadfile --nbval-lax --nbval-current-env --nbval-cell-timeout=120 --timeout=240

.PHONY: help env lab nbgrader test test-waiting course thorough quick smoke lint types \
	conventions fmt notebooks browser docs bench image docker-test wheel-test clean

help:
	@echo "make lab          JupyterLab with the lectures and labs (ARGS=--no-browser is passed on)"
	@echo "make smoke        the kernel's tests, in about 30 seconds"
	@echo "make quick        unit, property, simulation and contract tests"
	@echo "make test         every behavior once, at the smallest size that shows it"
	@echo "make course       the lectures, lab solutions and cheats that make test leaves out"
	@echo "make thorough     large sizes and more seeds, before a release"
	@echo "make lint         ruff, mypy and the repository's conventions; make fmt formats"
	@echo "make notebooks    run the lectures, store their outputs, redraw the README's pictures"
	@echo "make docs         the site, in site/"
	@echo "make image        the Docker image; make docker-test tests it"
	@echo "make wheel-test   install the wheel into an empty environment and try it"
	@echo "make nbgrader, make browser, make bench, make clean"

# --- environment ------------------------------------------------------------------

env: $(VENV)/.dev

$(BIN)/pip:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "p2pkit needs Python 3.11 or newer: make PYTHON=python3.12")'
	$(PYTHON) -m venv $(VENV)

$(VENV)/.student $(VENV)/.dev: $(VENV)/.%: pyproject.toml constraints.txt | $(BIN)/pip
	@echo "Installing into $(VENV): about a minute, once."
	@$(PIP_INSTALL) --upgrade pip    # installs twice as fast as the one Python 3.11 brings
	$(PIP_INSTALL) -e '.[$*]'
	@$(COMPILE) $(VENV)/lib p2pkit || true    # some packages ship templates that do not compile
	@touch $@ $(VENV)/.student

$(VENV)/.docs $(VENV)/.bench: $(VENV)/.%: $(VENV)/.dev
	$(PIP_INSTALL) -e '.[$*]'
	@touch $@

# nbgrader brings extensions for Jupyter, which must not show in the tests of browsers:
# it has an environment of its own, which sees all that is in the other one.
$(VENV)/.nbgrader: $(VENV)/.dev
	$(BIN)/python -m venv --without-pip $(VENV)/nbgrader
	@$(SITE) | sed "s/.*/import site; site.addsitedir('&')/" \
		> $$($(patsubst $(BIN)/%,$(VENV)/nbgrader/bin/%,$(SITE)))/everything.pth
	$(patsubst $(BIN)/%,$(VENV)/nbgrader/bin/%,$(PIP_INSTALL)) nbgrader
	@touch $@

# --- daily ------------------------------------------------------------------------

lab: $(VENV)/.student
	$(BIN)/p2pkit lab $(ARGS)

test: env
	$(MAKE) --no-print-directory -j 2 test-waiting lint
	$(BIN)/pytest -m "alone and $(USUAL)"

test-waiting: env
	$(BIN)/pytest -n 2 --dist worksteal -m "$(COMPUTING) and $(USUAL)"
	$(BIN)/pytest -n 3 --dist loadfile -m "sockets and $(USUAL)"
	$(BIN)/pytest $(LECTURE_TESTS) -k "$(FIRST_LECTURES)"
	$(BIN)/pytest $(NBVAL) $(LABS)
	$(BIN)/pytest -m "browser and $(USUAL)"

course: env
	$(BIN)/pytest $(LECTURE_TESTS) -k "not ($(FIRST_LECTURES))"
	$(BIN)/pytest -m thorough -n 2 --dist worksteal -k "cheat or in_its_notebook" tests/classroom

thorough: nbgrader course
	$(BIN)/pytest -m "hypothesis and not thorough" --hypothesis-profile=many -n 2
	$(BIN)/pytest -m "thorough and $(COMPUTING)" -n 2 --dist worksteal
	$(BIN)/pytest -m "thorough and not ($(COMPUTING))"
	$(BIN)/pytest -m thorough $(LECTURE_TESTS)
	$(BIN)/pytest $(NBVAL) $(SOLVED_LABS)

nbgrader: $(VENV)/.nbgrader

image:
	docker/build.sh

# All lectures inside the container: make docker-test ARGS="-m installs"
docker-test: env image
	$(BIN)/pytest -m "installs and not thorough" -rP tests/docker $(ARGS)

# Installs the wheel into an empty environment, so it needs the package index.
wheel-test: env
	$(BIN)/pytest -m installs tests/package

smoke: env
	$(BIN)/pytest -q -n 2 $(SMOKE_TESTS)

quick: env
	$(BIN)/pytest -n 2 -m "$(COMPUTING) and $(USUAL)"

lint: env
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(MAKE) --no-print-directory types conventions

types: env
	$(BIN)/mypy

conventions: env
	$(BIN)/pytest -q tests/repository

fmt: env
	$(BIN)/ruff check --fix --exit-zero
	$(BIN)/ruff format

# --- slower targets ---------------------------------------------------------------

notebooks: env
	$(BIN)/jupyter nbconvert --to notebook --execute --inplace \
		--ExecutePreprocessor.record_timing=False \
		--ExecutePreprocessor.store_widget_state=False \
		--ClearMetadataPreprocessor.enabled=True \
		--ClearMetadataPreprocessor.preserve_cell_metadata_mask="{'tags', 'jupyter'}" \
		--ClearMetadataPreprocessor.preserve_nb_metadata_mask="{('language_info', 'name'), 'kernelspec'}" \
		$(NOTEBOOKS)
	$(BIN)/python docs/pictures.py
	$(BIN)/pytest $(LECTURE_TESTS)

browser: env
	$(BIN)/pytest -m "browser and $(USUAL)"

docs: $(VENV)/.docs
	$(BIN)/python -m docs.book.execute
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict
	$(BIN)/pytest -m site tests/site

bench: $(VENV)/.bench
	$(BIN)/python -m benchmarks $(ARGS)

clean:
	rm -rf $(VENV) site build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
