# The Makefile includes this file, and defines the environments and the variables that it uses.

# -- Before a release

FULL_UNIT := $(VERSIONS:%=full-unit-%)
FULL_INPROCESS := $(VERSIONS:%=full-inprocess-%)
FULL_FAB := $(VERSIONS:%=full-fab-%)
FULL_MODEL := $(VERSIONS:%=full-model-%)
FULL_POSTGRESQL := $(VERSIONS:%=full-postgresql-%)
FULL_SYSTEM := $(FULL_POSTGRESQL) full-sqlite full-celery
FULL_DEPLOYMENTS := full-deployments full-executors full-upgrades

OLDER_PARTS := $(OLDER:%=older-%)

COMMON_PARTS := full-executors full-upgrades managed s3 browsers newcomer $(FULL_FAB) types lint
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
EXECUTOR_TESTS := $(wildcard tests/system/deployments/test_kubernetes*.py) tests/system/deployments/test_edge.py
UPGRADE_TESTS := tests/system/upgrades
STORE_TESTS := tests/system/deployments/test_s3.py tests/system/browsers/test_uploads.py
SEPARATE_TESTS := $(EXECUTOR_TESTS) $(UPGRADE_TESTS) tests/system/deployments/test_managed.py $(STORE_TESTS)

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
	@.venv-3.3.1-fab/bin/python $(PYTEST) tests/model/guards/test_refusals.py
	@$(BIN)/python $(PYTEST) tests/system/deployments/test_managed.py

s3: $(DEV_ENV) .venv-$(OLDEST)-s3/ready .venv-$(NEWEST)-s3/ready ## Test attachments and uploads in S3, with the Amazon provider
	@HANDOFF_VERSIONS=$(OLDEST),$(NEWEST) $(BIN)/python $(PYTEST) $(STORE_TESTS)

newcomer: ## Run make demo and make test in an archive, as an ordinary user, on the newest Pythons
	@"$(PYTHON)" scripts/newcomer.py $(ARGS)

patch-releases: ## Run one journey on every release of Airflow, and record the results (ARGS="--help")
	@"$(PYTHON)" scripts/other_airflows.py $(ARGS)

release: $(DEV_ENV) ## Build dist/ and test it with the oldest and latest Airflow
	@$(BIN)/python scripts/release.py $(if $(GO_MODULE),--go-module $(GO_MODULE))

check-tag: # Fails unless the commit has the tag of the next release.
	@"$(PYTHON)" -c "from scripts.version import NEXT, version; \
		raise SystemExit(0 if version() == NEXT else f'Expected the tag v{NEXT} on this commit.')"

.PHONY: older $(OLDER_PARTS) other-databases celery newest-deployments patch-releases release check-tag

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
	full-postgresql $(FULL_SYSTEM) $(FULL_DEPLOYMENTS) mysql managed s3 browsers newcomer
