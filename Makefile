# Each target creates the virtual environments that it needs, unless they are up to date.
PYTHON ?= python3
# There is one constraints file per Airflow version.
VERSIONS := $(patsubst constraints/airflow-%.txt,%,$(filter-out %-fab.txt %-executors.txt %-3.1.0.txt,$(sort $(wildcard constraints/airflow-*.txt))))
NEWEST := $(lastword $(VERSIONS))
OLDER := $(filter-out $(NEWEST),$(VERSIONS))
OLDEST := $(firstword $(VERSIONS))
AIRFLOW ?= $(NEWEST)
LANGUAGE ?=
# Extra pytest arguments, for example: make unit ARGS="-k quorum"
ARGS ?=

ready = $(1:%=.venv-%/ready)
ALL := $(call ready,$(VERSIONS))
FAB := $(call ready,$(VERSIONS:%=%-fab))
MINIMUM := $(call ready,3.1.0)
MANAGED := $(call ready,3.3.1-fab)
EXECUTORS := $(call ready,$(NEWEST)-executors)
BIN := .venv-$(NEWEST)/bin
# Tests run in random order; the output shows the seed.
TESTS = -m pytest -q -p randomly $(ARGS)
# All tests on the latest Airflow, and only compatibility tests on older versions.
DIFFERS = not full and (compat or not older)
QUICK = not slow and not full
# Run up to N targets in parallel, printing the output of each when it finishes.
TOGETHER = $(MAKE) --no-print-directory --keep-going -j$(1) $(and $(filter output-sync,$(.FEATURES)),--output-sync=target)
BUDGET := $(BIN)/python scripts/budget.py

help: ## List the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

# -- environments

$(ALL) $(FAB) $(MINIMUM) $(MANAGED) $(EXECUTORS): .venv-%/ready: pyproject.toml constraints/airflow-%.txt scripts/environment.py scripts/version.py
	@$(PYTHON) scripts/environment.py $*

venv: $(call ready,$(AIRFLOW)) ## Create the environment for one Airflow version, such as AIRFLOW=3.1 (default: latest)

environments: $(ALL) ## Create the environments for all Airflow versions

constraints: ## Regenerate constraints/airflow-*.txt
	@$(PYTHON) scripts/environment.py --compile

tools: # PostgreSQL, Redis, Chromium
	@scripts/install-tools.sh

executors: $(EXECUTORS) ## Install what the tests of KubernetesExecutor and EdgeExecutor need
	@scripts/install-kubernetes.sh

clean: ## Remove environments, caches and build results
	rm -rf .venv .venv-* .tools .airflow build dist docs/_build .*_cache

# -- checks; the budgets are CPU seconds

test: $(call ready,$(OLDEST) $(NEWEST)) ## Run linters, type checks, unit tests and one system test (a few minutes)
	@$(BUDGET) "make test" 500 $(call TOGETHER,3) unit smoke types compat-$(OLDEST) inprocess lint

test-system: environments $(call ready,$(NEWEST)-fab) tools executors ## Run system, compatibility and SDK tests
	@$(BUDGET) "make test-system" 3800 $(call TOGETHER,2) $(addprefix timed-,system-shared model-regressions \
		system-separate slow model-generated fab $(filter-out compat-$(OLDEST),$(COMPAT)))

# Run a target and print its CPU time, as in `make timed-model`. Make would not hold back the output of a recipe
# that names $(MAKE) itself.
ALONE = env -u MAKEFLAGS $(MAKE) --no-print-directory
timed-%:
	@$(BUDGET) "make $*" inf $(ALONE) $*

test-full: environments $(FAB) $(MINIMUM) tools executors ## Run all tests on all versions, databases and executors
	@scripts/install-tools.sh --full
	@scripts/install-mysql.sh
	@$(call TOGETHER,3) full-system full-deployments full-unit-$(NEWEST) mysql full-unit full-model managed

test-newest: $(call ready,$(NEWEST)) ## Test the newest Airflow on the index, even a pre-release, without constraints
	@$(BIN)/python scripts/other_airflows.py newest

patch-releases: $(call ready,$(NEWEST)) ## Test the guards on every patch release of Airflow from 3.1.0
	@$(BIN)/python scripts/other_airflows.py patches

test-language: environments ## Test one language SDK (LANGUAGE=rust|node|java|go|...)
	@$(BIN)/python $(TESTS) tests -k $(LANGUAGE)

# -- individual checks

lint: $(call ready,$(NEWEST)) ## Check style, imports, capability manifests and generated files
	@$(BIN)/prek run --all-files --quiet

types: $(call ready,$(NEWEST)) ## Type-check the provider and the Python SDK
	@$(BIN)/mypy
	@cd sdks/python && $(CURDIR)/$(BIN)/mypy

unit: $(call ready,$(NEWEST)) ## Run unit tests on the latest Airflow
	@$(BIN)/python $(TESTS) -n 3 -m "$(QUICK)" tests/unit tests/integration

COMPAT := $(OLDER:%=compat-%)
compat: $(COMPAT) ## Run compatibility unit tests on older Airflow versions
# A test that skips itself on newer versions must run here. The oldest version also has an older pandas.
$(COMPAT): compat-%: .venv-%/ready
	@.venv-$*/bin/python $(TESTS) -m "$(QUICK)" tests/unit/compat tests/unit/operators/test_standard_*.py \
		tests/unit/results/test_frames.py \
		$$(grep -rl --include=*.py --exclude-dir=compat 'skipif(HAS_' tests/unit)

inprocess: $(call ready,$(NEWEST)) ## Run in-process Dag tests
	@$(BIN)/python $(TESTS) -m "$(QUICK)" tests/inprocess

smoke: $(call ready,$(NEWEST)) ## Run one approval on a real Airflow
	@$(BIN)/python $(TESTS) -m "smoke and not older" tests/system

# The tests on the shared deployment and those with their own are separate jobs, to use both cores.
system: system-shared system-separate
system-shared: SELECTED = shared
system-separate: SELECTED = not shared
# With executors as a prerequisite, a parallel make would start this long target last.
system-separate: $(EXECUTORS)
system-separate: PREPARE = scripts/install-kubernetes.sh
system-shared system-separate: $(ALL)
	@$(or $(PREPARE),true)
	@HANDOFF_DATABASE=postgresql $(BIN)/python $(TESTS) -m "$(SELECTED) and $(DIFFERS)" tests/system

# In-process tests reconfigure Airflow permanently, so they need a separate pytest process.
slow: $(call ready,$(NEWEST))
	@failed=0; for folders in "tests/unit tests/integration" tests/inprocess; do \
		$(BIN)/python $(TESTS) -m "slow and not full" $$(grep -rl --include=*.py mark.slow $$folders) || failed=1; \
	done; exit $$failed

fab: $(call ready,$(NEWEST)-fab) ## Test roles and accounts with the FAB auth manager
	@.venv-$(NEWEST)-fab/bin/python $(TESTS) tests/unit/fab

mysql: $(call ready,$(NEWEST)-fab) ## Run the model-based tests on MySQL
	@scripts/install-mysql.sh
	@HANDOFF_DATABASE=mysql .venv-$(NEWEST)-fab/bin/python $(TESTS) -m "not full" tests/model

# Airflow 3.3.1 is also the patch release on which the guards need a workaround.
managed: $(call ready,$(NEWEST)) $(MANAGED) tools ## Test a configuration like Amazon MWAA's, behind nginx
	@failed=0; $(BIN)/python $(TESTS) tests/system/test_managed.py || failed=1; \
	.venv-3.3.1-fab/bin/python $(TESTS) tests/model/test_refusals.py || failed=1; exit $$failed

COVERED = -m coverage run $(TESTS)
coverage: $(call ready,$(NEWEST)) ## Measure the coverage of the quick unit and in-process tests
	@$(BIN)/coverage erase
	@$(BIN)/python $(COVERED) -m "$(QUICK)" tests/unit
	@$(BIN)/python $(COVERED) -m "$(QUICK)" tests/inprocess
	@$(BIN)/coverage combine --quiet && $(BIN)/coverage html --quiet --directory build/coverage/html
	@for package in hitl _request server; do \
		echo "$$package: $$($(BIN)/coverage report --format total --include "provider/airflow_handoff/$$package/*")%"; done

# `make test-system` runs the generated tests and the regression tests as separate jobs, to use both cores.
GENERATED := $(wildcard tests/model/test_*generated*.py) tests/model/test_reference.py
model: ## Run the short model-based tests and their regression tests on PostgreSQL
model: MODEL = tests/model
model-generated: MODEL = $(GENERATED)
model-regressions: MODEL = tests/model $(GENERATED:%=--ignore=%)
# With tools as a prerequisite, a parallel make would start these long targets last.
model model-generated model-regressions: $(call ready,$(NEWEST)-fab)
	@scripts/install-tools.sh
	@HANDOFF_DATABASE=$${HANDOFF_DATABASE:-postgresql} .venv-$(NEWEST)-fab/bin/python $(TESTS) -m "not full" $(MODEL)

model-long: $(call ready,$(NEWEST)-fab) tools ## Run generated histories with a new seed for an hour (ARGS="--help")
	@.venv-$(NEWEST)-fab/bin/python -m tests.model.generated $(ARGS)

compare: $(call ready,$(NEWEST)-fab) tools ## Compare with the standard provider (ARGS="--minutes 30 --seed 7")
	@.venv-$(NEWEST)-fab/bin/python -m tests.model.reference $(ARGS)

model-mutations: $(call ready,$(NEWEST)-fab) tools ## Report which deliberate bugs the tests find (ARGS="--help")
	@.venv-$(NEWEST)-fab/bin/python scripts/mutations.py $(ARGS)

chaos: $(call ready,$(NEWEST)) tools ## Kill components at random while requests run (ARGS="--help")
	@$(BIN)/python -m tests.chaos $(ARGS)

FULL_UNIT := $(VERSIONS:%=full-unit-%)
# The tests of the SDKs themselves run only once.
SDK_TESTS := conformance/test_sdks.py sdks/test_go.py sdks/test_python.py sdks/test_rust.py
full-unit: $(FULL_UNIT)
$(FULL_UNIT): UNIT = tests/unit $(SDK_TESTS:%=--ignore=tests/unit/%)
full-unit-$(NEWEST): UNIT = tests/unit tests/integration

# Run every part even if an earlier one fails.
$(FULL_UNIT): full-unit-%: $(ALL) $(FAB)
	@failed=0; \
	.venv-$*/bin/python $(TESTS) $(UNIT) || failed=1; \
	.venv-$*/bin/python $(TESTS) tests/inprocess || failed=1; \
	.venv-$*-fab/bin/python $(TESTS) tests/unit/fab || failed=1; exit $$failed

full-system: $(ALL)
	@failed=0; \
	HANDOFF_DATABASE=postgresql HANDOFF_EXECUTOR=CeleryExecutor \
		$(BIN)/python $(TESTS) -m "shared and not full and not older" tests/system || failed=1; \
	$(BIN)/python $(TESTS) -m "shared and $(DIFFERS)" tests/system || failed=1; \
	HANDOFF_DATABASE=postgresql $(BIN)/python $(TESTS) -m shared tests/system || failed=1; exit $$failed

# Each version runs these tests once: the oldest and the latest on PostgreSQL, and the others on SQLite.
FULL_MODEL := $(VERSIONS:%=full-model-%)
full-model: $(FULL_MODEL)
$(FULL_MODEL): DATABASE = sqlite
full-model-$(OLDEST) full-model-$(NEWEST): DATABASE = postgresql
$(FULL_MODEL): full-model-%: .venv-%-fab/ready
	@HANDOFF_DATABASE=$(DATABASE) .venv-$*-fab/bin/python $(TESTS) tests/model

# These tests choose their own database and executor. As above, executors must not be a prerequisite.
full-deployments: $(ALL) $(FAB) $(MINIMUM) $(EXECUTORS)
	@scripts/install-kubernetes.sh
	@$(BIN)/python $(TESTS) -m "not shared" --ignore tests/system/test_managed.py tests/system

# -- docs, releases and benchmarks

docs: $(call ready,$(NEWEST)) ## Build docs/_build/html; warnings are errors
	@$(BIN)/python -m sphinx -W --keep-going -q -b html docs docs/_build/html

release: $(call ready,$(NEWEST)) ## Build dist/ and test it with the oldest and latest Airflow
	@$(BIN)/python scripts/release.py $(if $(GO_MODULE),--go-module $(GO_MODULE))

check-tag: # Fails unless the commit has the tag of the next release.
	@$(PYTHON) -c "from scripts.version import NEXT, version; \
		raise SystemExit(0 if version() == NEXT else f'Expected the tag v{NEXT} on this commit.')"

demo: $(call ready,$(NEWEST)) ## Run an approval demo (KEEP=1 leaves Airflow running)
	@$(BIN)/python scripts/demo.py $(if $(KEEP),--keep)

features: environments ## Record feature test results for each Airflow version and update the tables
	@$(BIN)/python $(TESTS) tests/system -m proves --record-features
	@$(BIN)/handoff capabilities matrix

evidence: $(call ready,$(NEWEST)) ## Record the conformance results of the SDKs and update the tables
	@HANDOFF_WRITE_EVIDENCE=1 $(BIN)/python $(TESTS) tests/unit/conformance/test_sdks.py -k sdk_conforms
	@$(BIN)/handoff capabilities matrix

BENCHMARKS := bench-hitl bench-language bench-sdks bench-capabilities bench-taskflow bench-runtime bench-telemetry \
	bench-native-dags bench-inbox bench-tables bench-table-page bench-table-release bench-export bench-scale bench-middleware
$(BENCHMARKS): environments
	@$(BIN)/python benchmarks/$(subst -,_,$(@:bench-%=%)).py

bench-answers: environments ## Benchmark answers; see benchmarks/README.md for all bench-* targets
	@failed=0; for part in resume settle "settle --executor CeleryExecutor --versions $(NEWEST)" \
		standalone policy batch votes; do $(BIN)/python benchmarks/answers.py $$part || failed=1; done; exit $$failed

.PHONY: help venv environments constraints tools executors clean test test-system test-full test-language lint types unit \
	compat $(COMPAT) inprocess smoke system system-shared system-separate slow fab model model-generated model-regressions \
	model-long model-mutations managed test-newest patch-releases compare coverage mysql chaos full-unit $(FULL_UNIT) full-system full-deployments full-model $(FULL_MODEL) docs release check-tag demo features evidence \
	$(BENCHMARKS) bench-answers
