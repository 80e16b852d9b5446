# Each target creates the virtual environments that it needs, unless they are up to date.
# .python-version has the newest Python that Airflow supports.
PYTHON ?= $(shell command -v python$$(cat .python-version) || echo python3)
OLDEST := 3.1
OLDER := 3.1 3.2 3.3
NEWEST := 3.4
VERSIONS := $(OLDER) $(NEWEST)
AIRFLOW ?= $(NEWEST)
# Extra pytest arguments, for example: make unit ARGS="-k quorum"
ARGS ?=

# Without cached bytecode, each of Airflow's processes would take several seconds longer to start.
unexport PYTHONDONTWRITEBYTECODE

BIN := .venv-$(NEWEST)/bin
FAB_BIN := .venv-$(NEWEST)-fab/bin
PYTEST = -m pytest -q -p randomly $(ARGS)
POSTGRESQL = HANDOFF_DATABASE=$${HANDOFF_DATABASE:-postgresql}
# How many targets run at a time. GNU Make 4 prints the output of each when it finishes.
JOBS := 2
PARALLEL = --no-print-directory --keep-going -j$(JOBS) $(if $(filter output-sync,$(.FEATURES)),--output-sync=target)

help:
	@awk -F ':.*## ' '/^# -- / { print "\n" substr($$0, 6) } /^[a-z-]+:.*## / { printf "  %-20s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)

DEMO_ENV := .venv-$(NEWEST)/ready-demo
TEST_ENV := .venv-$(NEWEST)/ready-test
DEV_ENV := .venv-$(NEWEST)/ready
FAB_ENV := .venv-$(NEWEST)-fab/ready
VERSION_ENVS := $(VERSIONS:%=.venv-%/ready)
ALL_ENVS := $(patsubst constraints/airflow-%.txt,.venv-%/ready,$(wildcard constraints/airflow-*.txt))
ENV_SOURCES := .python-version pyproject.toml scripts/environment.py scripts/version.py

$(ALL_ENVS): .venv-%/ready: constraints/airflow-%.txt $(ENV_SOURCES)
	@"$(PYTHON)" scripts/environment.py $*

$(DEMO_ENV) $(TEST_ENV): .venv-$(NEWEST)/ready-%: constraints/airflow-$(NEWEST).txt $(ENV_SOURCES)
	@"$(PYTHON)" scripts/environment.py --only $*

# -- Everyday work

QUICK := -m "not slow and not full"
WORKERS := -n auto --maxprocesses 4 --dist loadgroup
# Two processes, of which each has about half of the work. Each of xdist's workers would collect all files.
FIRST_UNIT_TESTS := $(addprefix tests/unit/,server capabilities client conformance docs hitl notifications store wire)
REPORTS := build/tests/unit-1.xml build/tests/unit-2.xml build/tests/demo-test.xml

demo: $(DEMO_ENV) ## Run the demo on a temporary Airflow (KEEP=1 leaves it running)
	@$(BIN)/python scripts/demo.py $(if $(KEEP),--keep)

test: JOBS := 3
test: $(TEST_ENV) ## Run the quick tests, and one run on a real Airflow
	@echo "Running the unit tests, and a Dag on a real Airflow"
	@rm -f $(REPORTS)
	@$(MAKE) $(PARALLEL) demo-test unit-1 unit-2; status=$$?; \
		$(BIN)/python scripts/print_totals.py $(REPORTS); exit $$status

demo-test: $(TEST_ENV)
	@$(BIN)/python $(PYTEST) -m smoke --junitxml build/tests/$@.xml tests/system/test_demo.py

unit-1: $(TEST_ENV)
	@$(BIN)/python $(PYTEST) $(QUICK) --junitxml build/tests/$@.xml $(FIRST_UNIT_TESTS)

unit-2: $(TEST_ENV)
	@$(BIN)/python $(PYTEST) $(QUICK) --junitxml build/tests/$@.xml $(FIRST_UNIT_TESTS:%=--ignore=%) tests/unit

unit: $(TEST_ENV) ## Run the quick unit tests
	@$(BIN)/python $(PYTEST) $(QUICK) $(WORKERS) tests/unit

smoke: $(TEST_ENV) ## Run one approval on a real Airflow
	@$(BIN)/python $(PYTEST) -m smoke tests/system/test_demo.py

lint: $(DEV_ENV) ## Check style, imports, capability manifests and generated files
	@$(BIN)/prek run --all-files --quiet

types: $(DEV_ENV) ## Type-check the provider and the Python SDK
	@$(BIN)/mypy
	@cd sdks/python && ../../$(BIN)/mypy

docs: $(DEV_ENV) ## Build docs/_build/html; warnings are errors
	@$(BIN)/python -m sphinx -W --keep-going -q -b html docs docs/_build/html

.PHONY: help demo test demo-test unit unit-1 unit-2 smoke lint types docs

# -- Environments

venv: .venv-$(AIRFLOW)/ready ## Create the environment for one Airflow version, such as AIRFLOW=3.1 (default: latest)

environments: $(VERSION_ENVS) ## Create the environments for all Airflow versions

constraints: ## Regenerate constraints/airflow-*.txt
	@"$(PYTHON)" scripts/environment.py --compile $(ARGS)

tools: ## Install PostgreSQL, browsers and other system packages for the tests (Debian)
	@scripts/install-tools.sh --full

executors: .venv-$(NEWEST)-executors/ready ## Install what the tests of KubernetesExecutor and EdgeExecutor need
	@scripts/install-kubernetes.sh

install-mysql:
	@scripts/install-mysql.sh

clean: ## Remove environments, caches and build results
	rm -rf .venv-* .tools .airflow build dist docs/_build .*_cache

.PHONY: venv environments constraints tools executors install-mysql clean

# -- What CI adds

SLOW := -m "slow and not full"
COMPAT := $(OLDER:%=compat-%)
MODEL_REGRESSIONS := model-regressions-1 model-regressions-2

# These jobs often wait for other processes, so it takes three to keep two cores busy. The longest come first,
# except `system`, whose Airflow would compete with the programs that `slow-unit` starts.
test-system: JOBS := 3
test-system: $(VERSION_ENVS) $(FAB_ENV) .venv-$(OLDEST)-fab/ready ## Run what CI adds to make test
	@$(MAKE) $(PARALLEL) $(MODEL_REGRESSIONS) slow-unit differential inprocess model-generated system \
		oldest $(COMPAT) types lint fab

slow: slow-unit inprocess ## Run the slow unit, integration and in-process tests

slow-unit: $(DEV_ENV)
	@$(BIN)/python $(PYTEST) $(SLOW) tests/unit tests/integration

# These tests reconfigure Airflow permanently, so they never share a process with the unit tests.
inprocess: $(DEV_ENV) ## Run the in-process Dag tests
	@$(BIN)/python $(PYTEST) $(SLOW) tests/inprocess

compat: $(COMPAT) ## Run the unit tests of version differences on older Airflow versions

# Importing all other test files would take as long as running these.
COMPAT_TESTS = $(sort $(wildcard tests/unit/compat/test_*.py tests/unit/operators/test_standard_*.py) \
	$(shell grep -rl --include='test_*.py' mark.compat tests/unit))
$(COMPAT): compat-%: .venv-%/ready
	@.venv-$*/bin/python $(PYTEST) -m "compat and not full" $(COMPAT_TESTS)

oldest: .venv-$(OLDEST)-fab/ready ## Run the journey through the main features on the oldest Airflow
	@$(POSTGRESQL) .venv-$(OLDEST)-fab/bin/python $(PYTEST) -m "compat and not full" tests/model

fab: $(FAB_ENV) ## Test roles and accounts with the FAB auth manager
	@$(FAB_BIN)/python $(PYTEST) tests/unit/fab

model: $(FAB_ENV) ## Run the short model-based tests and their regression tests on PostgreSQL
ifeq ($(ARGS),)
	@$(MAKE) $(PARALLEL) $(MODEL_REGRESSIONS) model-generated
else # A selection may match nothing in one of the parts.
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) tests/model
endif

# In one process, the folders of tests/model would still be running long after all other jobs of CI.
GENERATED_TESTS := $(addprefix tests/model/,browser channels generated reference retries)
FIRST_MODEL_TESTS := $(addprefix tests/model/,access answers guards)

model-generated: $(FAB_ENV)
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) $(GENERATED_TESTS)

model-regressions-1: $(FAB_ENV)
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) $(FIRST_MODEL_TESTS)

model-regressions-2: $(FAB_ENV)
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) \
		$(addprefix --ignore=,$(GENERATED_TESTS) $(FIRST_MODEL_TESTS)) tests/model

differential: $(DEV_ENV) ## Compare a real Airflow with and without Handoff
	@$(BIN)/python $(PYTEST) $(SLOW) tests/system/test_differential.py

system: $(VERSION_ENVS) ## Run one journey for each promise and each SDK on a real Airflow
	@$(POSTGRESQL) $(BIN)/python $(PYTEST) $(SLOW) --ignore tests/system/test_differential.py tests/system

.PHONY: test-system slow slow-unit inprocess compat $(COMPAT) oldest fab model model-generated \
	$(MODEL_REGRESSIONS) differential system

# -- Other checks

test-newest: ## Test the newest Airflow on the index, even a pre-release, without constraints
	@"$(PYTHON)" scripts/other_airflows.py newest

test-language: $(VERSION_ENVS) ## Test one language SDK (LANGUAGE=rust|node|java|go|...)
	$(if $(LANGUAGE),,$(error Name a language: make test-language LANGUAGE=rust))
	@$(BIN)/python $(PYTEST) tests -k $(LANGUAGE)

coverage: $(DEV_ENV) ## Measure the coverage of CI's unit and in-process tests
	@$(BIN)/coverage erase
	@$(BIN)/coverage run $(PYTEST) -m "not full" tests/unit
	@$(BIN)/coverage run $(PYTEST) -m "not full" tests/inprocess
	@$(BIN)/coverage combine --quiet && $(BIN)/coverage html --quiet --directory build/coverage/html
	@for package in hitl _request server; do \
		echo "$$package: $$($(BIN)/coverage report --format total --include "provider/airflow_handoff/$$package/*")%"; done

model-long: $(FAB_ENV) ## Run generated histories with a new seed for an hour (ARGS="--help")
	@$(FAB_BIN)/python -m tests.model.generated $(ARGS)

model-retries: $(FAB_ENV) ## Run histories in which a retry meets a changed world (ARGS="--help")
	@$(FAB_BIN)/python -m tests.model.retries $(ARGS)

model-channels: $(FAB_ENV) ## Run histories that read every page and message (ARGS="--help")
	@$(FAB_BIN)/python -m tests.model.channels $(ARGS)

compare: $(FAB_ENV) ## Compare with the standard provider (ARGS="--minutes 30 --seed 7")
	@$(FAB_BIN)/python -m tests.model.reference $(ARGS)

model-edits: $(FAB_ENV) ## Run histories that edit the Dag during a run (ARGS="--minutes 20")
	@$(FAB_BIN)/python -m tests.model.generated.edits $(ARGS)

model-mutations: $(FAB_ENV) ## Report which deliberate bugs the tests find (ARGS="--help")
	@$(FAB_BIN)/python scripts/mutations.py $(ARGS)

chaos: $(DEV_ENV) ## Kill components at random while requests run (ARGS="--help")
	@$(BIN)/python -m tests.chaos $(ARGS)

.PHONY: test-newest test-language coverage model-long model-retries model-channels model-edits compare \
	model-mutations chaos

# -- Recorded results and benchmarks

features: $(VERSION_ENVS) ## Record feature test results for each Airflow version and update the tables
	@$(BIN)/python $(PYTEST) tests/system -m proves --record-features
	@$(BIN)/handoff capabilities matrix

evidence: $(DEV_ENV) ## Record the conformance results of the SDKs and update the tables
	@HANDOFF_WRITE_EVIDENCE=1 $(BIN)/python $(PYTEST) tests/unit/conformance/test_sdks.py -k sdk_conforms
	@$(BIN)/handoff capabilities matrix

bench-%: $(VERSION_ENVS)
	@$(BENCH_BIN)/python -m benchmarks.$(subst -,_,$*) $(ARGS)

BENCH_BIN = $(BIN)
bench-start-check bench-batch-shapes: BENCH_BIN = $(FAB_BIN)
bench-start-check bench-batch-shapes: $(FAB_ENV)
bench-files bench-uploads: .venv-$(NEWEST)-s3/ready

bench-answers: $(VERSION_ENVS) ## Benchmark answers; see benchmarks/README.md for all bench-* targets
	@failed=0; for part in resume settle "settle --executor CeleryExecutor --versions $(NEWEST)" \
		standalone policy batch votes crowd woken; do $(BIN)/python benchmarks/answers.py $$part || failed=1; done; exit $$failed

.PHONY: features evidence bench-answers

include scripts/release.mk
