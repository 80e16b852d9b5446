name: Pull request

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: make ${{ matrix.target }} (Python ${{ matrix.python }})
    runs-on: ubuntu-latest
    # scripts/install-tools.sh uses the names of Debian's packages.
    container:
      image: python:${{ matrix.python }}-bookworm
      options: --init --user root
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include:
          - {target: test, python: "3.11"}
          - {target: test, python: "3.14"}
          - {target: test, python: "3.15"}
          - {target: test-system, python: "3.14"}
          - {target: release, python: "3.14"}
    env:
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
      - uses: mamba-org/setup-micromamba@v2 # Installs Python 3.11.
        if: matrix.target != 'test'
      - run: scripts/install-tools.sh
        if: matrix.target == 'test-system'
      - run: make "$TARGET"
      - name: Check the Python version
        run: .venv-latest/bin/python --version | grep -F "Python ${{ matrix.python }}."
