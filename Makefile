# Each target creates the virtual environments that it needs, unless they are up to date.
PYTHON ?= python3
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
# Run two targets at a time. GNU Make 4 prints the output of each when it finishes.
PARALLEL := --no-print-directory --keep-going -j2 $(if $(filter output-sync,$(.FEATURES)),--output-sync=target)

help:
	@awk -F ':.*## ' '/^# -- / { print "\n" substr($$0, 6) } /^[a-z-]+:.*## / { printf "  %-20s%s\n", $$1, $$2 }' Makefile

# -- Environments

DEMO_ENV := .venv-$(NEWEST)/ready-demo
TEST_ENV := .venv-$(NEWEST)/ready-test
DEV_ENV := .venv-$(NEWEST)/ready
FAB_ENV := .venv-$(NEWEST)-fab/ready
VERSION_ENVS := $(VERSIONS:%=.venv-%/ready)
ALL_ENVS := $(patsubst constraints/airflow-%.txt,.venv-%/ready,$(wildcard constraints/airflow-*.txt))
ENV_SOURCES := pyproject.toml scripts/environment.py scripts/version.py

$(ALL_ENVS): .venv-%/ready: constraints/airflow-%.txt $(ENV_SOURCES)
	@"$(PYTHON)" scripts/environment.py $*

$(DEMO_ENV) $(TEST_ENV): .venv-$(NEWEST)/ready-%: constraints/airflow-$(NEWEST).txt $(ENV_SOURCES)
	@"$(PYTHON)" scripts/environment.py --only $*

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
	rm -rf .venv .venv-* .tools .airflow build dist docs/_build .*_cache

.PHONY: help venv environments constraints tools executors install-mysql clean

# -- Quick checks

QUICK := -m "not slow and not full"
WORKERS := -n auto --maxprocesses 4 --dist loadgroup
REPORTS := build/tests/unit.xml build/tests/dags.xml

demo: $(DEMO_ENV) ## Run the demo on a temporary Airflow (KEEP=1 leaves it running)
	@$(BIN)/python scripts/demo.py $(if $(KEEP),--keep)

test: $(TEST_ENV) ## Run the quick tests, and one run on a real Airflow
	@rm -f $(REPORTS)
	@$(MAKE) --no-print-directory unit demo-test; status=$$?; \
		$(BIN)/python scripts/print_totals.py $(REPORTS); exit $$status

demo-test: $(TEST_ENV)
	@echo "Running a Dag on a real Airflow"
	@$(BIN)/python $(PYTEST) -m smoke --junitxml build/tests/dags.xml tests/system/test_demo.py

unit: $(TEST_ENV) ## Run the quick unit tests
	@echo "Running the unit tests"
	@$(BIN)/python $(PYTEST) $(QUICK) $(WORKERS) --junitxml build/tests/unit.xml tests/unit

smoke: $(TEST_ENV) ## Run one approval on a real Airflow
	@$(BIN)/python $(PYTEST) -m smoke tests/system/test_demo.py

.PHONY: demo test demo-test unit smoke

# -- What CI adds

SLOW := -m "slow and not full"
COMPAT := $(OLDER:%=compat-%)

# The longest jobs come first.
test-system: $(VERSION_ENVS) $(FAB_ENV) .venv-$(OLDEST)-fab/ready ## Run what CI adds to make test
	@$(MAKE) $(PARALLEL) model-regressions slow-unit system inprocess differential model-generated \
		oldest $(COMPAT) types lint fab

lint: $(DEV_ENV) ## Check style, imports, capability manifests and generated files
	@$(BIN)/prek run --all-files --quiet

types: $(DEV_ENV) ## Type-check the provider and the Python SDK
	@$(BIN)/mypy
	@cd sdks/python && ../../$(BIN)/mypy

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
	@$(MAKE) $(PARALLEL) model-regressions model-generated
else # A selection may match nothing in one of the parts.
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) tests/model
endif

GENERATED_TESTS := $(wildcard tests/model/test_*generated*.py) tests/model/test_reference.py tests/model/browser

model-generated: $(FAB_ENV)
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) $(GENERATED_TESTS)

model-regressions: $(FAB_ENV)
	@$(POSTGRESQL) $(FAB_BIN)/python $(PYTEST) $(SLOW) $(GENERATED_TESTS:%=--ignore=%) tests/model

differential: $(DEV_ENV) ## Compare a real Airflow with and without Handoff
	@$(BIN)/python $(PYTEST) $(SLOW) tests/system/test_differential.py

system: $(VERSION_ENVS) ## Run one journey for each promise and each SDK on a real Airflow
	@$(POSTGRESQL) $(BIN)/python $(PYTEST) $(SLOW) --ignore tests/system/test_differential.py tests/system

.PHONY: test-system lint types slow slow-unit inprocess compat $(COMPAT) oldest fab model model-generated \
	model-regressions differential system

# -- Before a release

FULL_UNIT := $(VERSIONS:%=full-unit-%)
FULL_INPROCESS := $(VERSIONS:%=full-inprocess-%)
FULL_FAB := $(VERSIONS:%=full-fab-%)
FULL_MODEL := $(VERSIONS:%=full-model-%)
FULL_POSTGRESQL := $(VERSIONS:%=full-postgresql-%)
FULL_SYSTEM := $(FULL_POSTGRESQL) full-sqlite full-celery
FULL_DEPLOYMENTS := full-deployments full-executors full-upgrades

OLDER_PARTS := $(OLDER:%=older-%)

COMMON_PARTS := full-executors full-upgrades managed browsers newcomer $(FULL_FAB) types lint
PARTS := full-model-$(NEWEST) newest-deployments full-unit-$(NEWEST) full-postgresql-$(NEWEST) $(OLDER_PARTS) \
	other-databases celery full-inprocess-$(NEWEST) $(COMMON_PARTS)
MATRIX_PARTS := $(FULL_MODEL) mysql full-deployments $(FULL_SYSTEM) $(FULL_UNIT) $(FULL_INPROCESS) $(COMMON_PARTS)
RECORDED_PARTS := $(addprefix part-,$(sort $(PARTS) $(MATRIX_PARTS)))

test-full: $(ALL_ENVS) ## Run every test once, and what differs on other versions, databases and executors
	@$(MAKE) $(PARALLEL) $(PARTS:%=part-%); $(MAKE) --no-print-directory test-summary

$(RECORDED_PARTS): part-%:
	@"$(PYTHON)" scripts/record_parts.py run $*

test-summary: ## List the latest result and commit of each part of test-full (make part-NAME runs one)
	@"$(PYTHON)" scripts/record_parts.py summary $(PARTS)

VERSIONED := -m "compat or (versioned and not full)"
JOURNEYS := -m "shared and (journey or compat)"

older: $(OLDER_PARTS) ## Test the differences and the journeys on each older Airflow version
$(OLDER_PARTS): older-%: $(VERSION_ENVS) .venv-%-fab/ready
	@.venv-$*/bin/python $(PYTEST) $(VERSIONED) tests/unit
	@.venv-$*/bin/python $(PYTEST) $(VERSIONED) tests/inprocess
	@$(POSTGRESQL) .venv-$*-fab/bin/python $(PYTEST) $(VERSIONED) tests/model --ignore tests/model/browser
	@$(POSTGRESQL) HANDOFF_VERSIONS=$* $(BIN)/python $(PYTEST) $(JOURNEYS) tests/system

# On SQLite, the oldest Airflow resumes tasks through the triggerer.
other-databases: $(VERSION_ENVS) $(FAB_ENV) install-mysql ## Test the differences and the journeys on SQLite and MySQL
	@HANDOFF_DATABASE=mysql $(FAB_BIN)/python $(PYTEST) -m "sql or compat" tests/model
	@HANDOFF_DATABASE=sqlite $(FAB_BIN)/python $(PYTEST) -m "sql or compat" tests/model
	@HANDOFF_DATABASE=sqlite $(BIN)/python $(PYTEST) -m "shared and (slow or database)" tests/system

celery: $(DEV_ENV) ## Run the journeys with CeleryExecutor
	@HANDOFF_DATABASE=postgresql HANDOFF_EXECUTOR=CeleryExecutor HANDOFF_VERSIONS=$(NEWEST) \
		$(BIN)/python $(PYTEST) $(JOURNEYS) tests/system

# These tests choose their own database and executor.
EXECUTOR_TESTS := $(wildcard tests/system/test_kubernetes*.py) tests/system/test_edge.py
UPGRADE_TESTS := $(wildcard tests/system/test_upgrade_*.py)
SEPARATE_TESTS := $(EXECUTOR_TESTS) $(UPGRADE_TESTS) tests/system/test_managed.py

newest-deployments: $(ALL_ENVS) executors install-mysql
	@$(BIN)/python $(PYTEST) -m "not shared and not older" $(SEPARATE_TESTS:%=--ignore=%) tests/system

full-executors: $(DEV_ENV) executors ## Test KubernetesExecutor and EdgeExecutor
	@$(BIN)/python $(PYTEST) $(EXECUTOR_TESTS)

full-upgrades: $(ALL_ENVS) ## Finish the requests that earlier releases have stored
	@$(BIN)/python $(PYTEST) $(UPGRADE_TESTS)

browsers: $(FAB_ENV) ## Run the generated test of the pages in Chromium, WebKit and Firefox
	@scripts/install-geckodriver.sh
	@PATH="$$PATH:$$PWD/.tools/geckodriver/bin" $(FAB_BIN)/python $(PYTEST) tests/model/browser

# Airflow 3.3.1 is also the patch release on which the guards need a workaround.
managed: $(DEV_ENV) .venv-3.3.1-fab/ready ## Test a configuration like Amazon MWAA's, behind nginx
	@.venv-3.3.1-fab/bin/python $(PYTEST) tests/model/test_refusals.py
	@$(BIN)/python $(PYTEST) tests/system/test_managed.py

newcomer: ## Run make demo and make test in an archive, as an ordinary user, on the newest Pythons
	@"$(PYTHON)" scripts/newcomer.py $(ARGS)

patch-releases: ## Run one journey on every release of Airflow, and record the results (ARGS="--help")
	@"$(PYTHON)" scripts/other_airflows.py $(ARGS)

release: $(DEV_ENV) ## Build dist/ and test it with the oldest and latest Airflow
	@$(BIN)/python scripts/release.py $(if $(GO_MODULE),--go-module $(GO_MODULE))

.PHONY: older $(OLDER_PARTS) other-databases celery newest-deployments

# -- The weekly matrix and its parts

test-matrix: export HANDOFF_ALL_SEEDS = 1
test-matrix: $(ALL_ENVS) ## Run all tests and seeds on all versions, databases and executors
	@$(MAKE) $(PARALLEL) $(MATRIX_PARTS:%=part-%); "$(PYTHON)" scripts/record_parts.py summary $(MATRIX_PARTS)

full-unit: $(FULL_UNIT) $(FULL_INPROCESS) $(FULL_FAB) ## Run all unit and in-process tests on all versions

# The tests of the SDKs themselves run only once.
SDK_TESTS := conformance/test_sdks.py sdks/test_go.py sdks/test_python.py sdks/test_rust.py
$(OLDER:%=full-unit-%): full-unit-%: $(VERSION_ENVS)
	@.venv-$*/bin/python $(PYTEST) tests/unit $(SDK_TESTS:%=--ignore=tests/unit/%)

full-unit-$(NEWEST): $(VERSION_ENVS)
	@$(BIN)/python $(PYTEST) tests/unit tests/integration

$(FULL_INPROCESS): full-inprocess-%: .venv-%/ready
	@.venv-$*/bin/python $(PYTEST) tests/inprocess

$(FULL_FAB): full-fab-%: .venv-%-fab/ready
	@.venv-$*-fab/bin/python $(PYTEST) tests/unit/fab

full-model: $(FULL_MODEL) ## Run all model-based tests on all versions
$(FULL_MODEL): DATABASE = sqlite
full-model-$(OLDEST) full-model-$(NEWEST): DATABASE = postgresql
$(FULL_MODEL): full-model-%: .venv-%-fab/ready
	@HANDOFF_DATABASE=$(DATABASE) .venv-$*-fab/bin/python $(PYTEST) tests/model --ignore tests/model/browser

full-system: $(FULL_SYSTEM) ## Run the system tests on each database and executor

# These targets run in parallel, and must not rebuild the programs that another is running.
$(FULL_SYSTEM) $(FULL_DEPLOYMENTS) $(OLDER_PARTS) other-databases celery newest-deployments: \
	export HANDOFF_BUILD_FOLDER = languages-$@

full-postgresql: $(FULL_POSTGRESQL)
$(FULL_POSTGRESQL): full-postgresql-%: .venv-%/ready $(DEV_ENV)
	@HANDOFF_DATABASE=postgresql HANDOFF_VERSIONS=$* $(BIN)/python $(PYTEST) -m shared tests/system

full-sqlite: $(VERSION_ENVS)
	@$(BIN)/python $(PYTEST) -m "portable and (compat or not older)" tests/system

full-celery: $(DEV_ENV)
	@HANDOFF_DATABASE=postgresql HANDOFF_EXECUTOR=CeleryExecutor \
		$(BIN)/python $(PYTEST) -m "portable and not older" tests/system

full-deployments: $(ALL_ENVS) executors install-mysql ## Run the system tests that start their own deployment
	@$(BIN)/python $(PYTEST) -m "not shared" $(SEPARATE_TESTS:%=--ignore=%) tests/system

mysql: $(FAB_ENV) install-mysql ## Run the model-based tests on MySQL
	@HANDOFF_DATABASE=mysql $(FAB_BIN)/python $(PYTEST) tests/model --ignore tests/model/browser

.PHONY: test-full test-matrix $(RECORDED_PARTS) test-summary full-unit $(FULL_UNIT) $(FULL_INPROCESS) $(FULL_FAB) full-model $(FULL_MODEL) full-system \
	full-postgresql $(FULL_SYSTEM) $(FULL_DEPLOYMENTS) mysql managed browsers newcomer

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

compare: $(FAB_ENV) ## Compare with the standard provider (ARGS="--minutes 30 --seed 7")
	@$(FAB_BIN)/python -m tests.model.reference $(ARGS)

model-edits: $(FAB_ENV) ## Run histories that edit the Dag during a run (ARGS="--minutes 20")
	@$(FAB_BIN)/python -m tests.model.generated.edits $(ARGS)

model-mutations: $(FAB_ENV) ## Report which deliberate bugs the tests find (ARGS="--help")
	@$(FAB_BIN)/python scripts/mutations.py $(ARGS)

chaos: $(DEV_ENV) ## Kill components at random while requests run (ARGS="--help")
	@$(BIN)/python -m tests.chaos $(ARGS)

.PHONY: patch-releases test-newest test-language coverage model-long model-retries model-edits compare \
	model-mutations chaos

# -- Documentation and benchmarks

docs: $(DEV_ENV) ## Build docs/_build/html; warnings are errors
	@$(BIN)/python -m sphinx -W --keep-going -q -b html docs docs/_build/html

check-tag: # Fails unless the commit has the tag of the next release.
	@"$(PYTHON)" -c "from scripts.version import NEXT, version; \
		raise SystemExit(0 if version() == NEXT else f'Expected the tag v{NEXT} on this commit.')"

features: $(VERSION_ENVS) ## Record feature test results for each Airflow version and update the tables
	@$(BIN)/python $(PYTEST) tests/system -m proves --record-features
	@$(BIN)/handoff capabilities matrix

evidence: $(DEV_ENV) ## Record the conformance results of the SDKs and update the tables
	@HANDOFF_WRITE_EVIDENCE=1 $(BIN)/python $(PYTEST) tests/unit/conformance/test_sdks.py -k sdk_conforms
	@$(BIN)/handoff capabilities matrix

BENCHMARKS := bench-approval bench-hitl bench-language bench-sdks bench-capabilities bench-taskflow bench-runtime bench-telemetry \
	bench-native-dags bench-python-bundle bench-inbox bench-tables bench-table-page bench-table-release bench-check bench-export bench-scale bench-middleware
$(BENCHMARKS): bench-%: $(VERSION_ENVS)
	@$(BIN)/python benchmarks/$(subst -,_,$*).py

bench-answers: $(VERSION_ENVS) ## Benchmark answers; see benchmarks/README.md for all bench-* targets
	@failed=0; for part in resume settle "settle --executor CeleryExecutor --versions $(NEWEST)" \
		standalone policy batch votes woken; do $(BIN)/python benchmarks/answers.py $$part || failed=1; done; exit $$failed

.PHONY: docs release check-tag features evidence $(BENCHMARKS) bench-answers
