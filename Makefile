# Every target makes the environments it needs first; a second run finds them ready.
PYTHON ?= python3
# Each Airflow version has its constraints.
VERSIONS := $(patsubst constraints/airflow-%.txt,%,$(filter-out %-fab.txt,$(sort $(wildcard constraints/airflow-*.txt))))
NEWEST := $(lastword $(VERSIONS))
OLDER := $(filter-out $(NEWEST),$(VERSIONS))
AIRFLOW ?= $(NEWEST)
LANGUAGE ?=
# More for pytest, for example: make unit ARGS="-k quorum"
ARGS ?=

ready = $(1:%=.venv-%/ready)
ALL := $(call ready,$(VERSIONS))
FAB := $(call ready,$(VERSIONS:%=%-fab))
BIN := .venv-$(NEWEST)/bin
# In another order each time; the output names the seed.
TESTS = -m pytest -q -p randomly $(ARGS)
# The newest Airflow whole, of the others what differs.
DIFFERS = not full and (compat or not older)
QUICK = not slow and not full
# So many side by side; what each prints comes when it has ended.
TOGETHER = $(MAKE) --no-print-directory --keep-going -j$(1) $(and $(filter output-sync,$(.FEATURES)),--output-sync=target)
BUDGET := $(BIN)/python scripts/budget.py

help: ## Show the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

# -- environments

$(ALL) $(FAB): .venv-%/ready: pyproject.toml constraints/airflow-%.txt scripts/environment.py
	@$(PYTHON) scripts/environment.py $*

venv: $(call ready,$(AIRFLOW)) ## Make the environment of one Airflow, such as AIRFLOW=3.1; .venv is the newest

environments: $(ALL) ## Make the environments of all Airflow versions

constraints: ## Resolve constraints/airflow-*.txt anew
	@$(PYTHON) scripts/environment.py --compile

tools: # PostgreSQL, Redis, Chromium
	@scripts/install-tools.sh

clean: ## Remove environments, caches and build results
	rm -rf .venv .venv-* .tools .airflow build dist docs/_build .*_cache

# -- checks; the budgets are CPU seconds

test: environments ## Style, types, unit tests, Dags in process, one real run: a few minutes
	@$(BUDGET) "make test" 500 $(call TOGETHER,3) smoke types unit compat inprocess lint

test-system: environments $(call ready,$(NEWEST)-fab) tools ## The newest Airflow whole, of the others what differs, the SDKs
	@$(BUDGET) "make test-system" 2000 $(call TOGETHER,2) system slow fab

test-full: environments $(FAB) tools ## Everything on all versions, databases and executors: before a release
	@$(call TOGETHER,2) full-unit full-system

test-language: environments ## The tests of one language's SDK (LANGUAGE=rust|node|java|go|...)
	@$(BIN)/python $(TESTS) tests -k $(LANGUAGE)

# -- their parts; each can be run alone

lint: $(call ready,$(NEWEST)) ## Style, import directions, claims, generated tables
	@$(BIN)/prek run --all-files --quiet

types: $(call ready,$(NEWEST)) ## Types of the package and of the Python SDK
	@$(BIN)/mypy
	@cd sdks/python && $(CURDIR)/$(BIN)/mypy

unit: $(call ready,$(NEWEST)) ## Unit tests on the newest Airflow
	@$(BIN)/python $(TESTS) -n 2 -m "$(QUICK)" tests/unit tests/integration

compat: $(call ready,$(OLDER)) ## Unit tests of what differs, on the older Airflows
	@for version in $(OLDER); do .venv-$$version/bin/python $(TESTS) -m "$(QUICK)" tests/unit/compat || exit 1; done

inprocess: $(call ready,$(NEWEST)) ## Dags with people in them, in the test's own process
	@$(BIN)/python $(TESTS) -m "$(QUICK)" tests/inprocess

smoke: $(call ready,$(NEWEST)) ## A person holds up a run of the newest Airflow
	@$(BIN)/python $(TESTS) -m "smoke and not older" tests/system

system: $(ALL)
	@HANDOFF_DATABASE=postgresql $(BIN)/python $(TESTS) -m "$(DIFFERS)" tests/system

# An Airflow in the test's own process stays there: other tests have one of their own.
slow: $(call ready,$(NEWEST))
	@failed=0; for folders in "tests/unit tests/integration" tests/inprocess; do \
		$(BIN)/python $(TESTS) -m "slow and not full" $$(grep -rl --include=*.py mark.slow $$folders) || failed=1; \
	done; exit $$failed

fab: $(call ready,$(NEWEST)-fab) ## What depends on roles and accounts, under the FAB auth manager
	@.venv-$(NEWEST)-fab/bin/python $(TESTS) tests/unit/fab

# Each part runs whatever became of the others.
full-unit: $(ALL) $(FAB)
	@failed=0; $(BIN)/python $(TESTS) tests/integration || failed=1; \
	for version in $(VERSIONS); do \
		.venv-$$version/bin/python $(TESTS) tests/unit || failed=1; \
		.venv-$$version/bin/python $(TESTS) tests/inprocess || failed=1; \
		.venv-$$version-fab/bin/python $(TESTS) tests/unit/fab || failed=1; done; exit $$failed

full-system: $(ALL) $(FAB)
	@failed=0; \
	HANDOFF_DATABASE=postgresql $(BIN)/python $(TESTS) tests/system || failed=1; \
	$(BIN)/python $(TESTS) -m "$(DIFFERS)" tests/system || failed=1; \
	HANDOFF_DATABASE=postgresql HANDOFF_EXECUTOR=CeleryExecutor \
		$(BIN)/python $(TESTS) -m "not full and not older" tests/system || failed=1; exit $$failed

# -- the rest

docs: $(call ready,$(NEWEST)) ## Build docs/_build/html; warnings are errors
	@$(BIN)/python -m sphinx -W --keep-going -q -b html docs docs/_build/html

release: $(call ready,$(NEWEST)) ## Build dist/, check it, and use it beside the oldest and the newest Airflow
	@$(BIN)/python scripts/release.py $(if $(GO_MODULE),--go-module $(GO_MODULE))

demo: $(call ready,$(NEWEST)) ## A person holds up a run, live (KEEP=1 leaves Airflow up)
	@$(BIN)/python scripts/demo.py $(if $(KEEP),--keep)

features: environments ## Record what the system tests show on each Airflow, and render the tables
	@$(BIN)/python $(TESTS) tests/system -m proves --record-features
	@$(BIN)/handoff capabilities matrix

BENCHMARKS := bench-hitl bench-language bench-sdks bench-capabilities bench-taskflow bench-runtime bench-telemetry \
	bench-whole-dags
$(BENCHMARKS): environments ## Beside what Airflow ships: see docs/reference/benchmarks.md
	@$(BIN)/python benchmarks/$(subst -,_,$(@:bench-%=%)).py

bench-answers: environments
	@set -e; for part in resume settle "settle --executor CeleryExecutor" standalone policy batch; do \
		$(BIN)/python benchmarks/answers.py $$part; done
	@$(BIN)/python benchmarks/inbox.py
	@$(BIN)/python benchmarks/guard.py

.PHONY: help venv environments constraints tools clean test test-system test-full test-language lint types unit \
	compat inprocess smoke system slow fab full-unit full-system docs release demo features $(BENCHMARKS) bench-answers
