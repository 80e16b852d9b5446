name: Full test suite

on:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-matrix:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-latest
    # scripts/install-tools.sh uses the names of Debian's packages.
    container:
      image: python:3.14-bookworm
      options: --init --user root
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # The parts of make test-matrix.
        target:
          - full-postgresql-3.1
          - full-postgresql-3.2
          - full-postgresql-3.3
          - full-postgresql-3.4
          - full-sqlite
          - full-celery
          - full-deployments
          - full-executors
          - full-upgrades
          - full-unit
          - full-model-3.1
          - full-model-3.2
          - full-model-3.3
          - full-model-3.4
          - mysql
          - managed
          - browsers
          - newcomer
    env:
      HANDOFF_ALL_SEEDS: 1
      TARGET: ${{ matrix.target }}
      # The workspace belongs to the runner's user.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - uses: mamba-org/setup-micromamba@v2 # Installs Python, geckodriver, MySQL, etcd and kube-apiserver.
      - run: make tools
      - run: make --keep-going environments "$TARGET"
