name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/toolchains
      - uses: mamba-org/setup-micromamba@v2 # Installs Python 3.11.
      - run: make check-tag release
        env:
          REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
      - uses: actions/upload-artifact@v7
        with:
          name: python-distributions
          path: |
            dist/*.whl
            dist/*.tar.gz
          if-no-files-found: error

  # This job runs no code of the repository, because it can obtain a token for the package index.
  # Each package has its own environment, because PyPI accepts only one new package for each.
  publish:
    name: Publish ${{ matrix.package }}
    needs: build
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        include:
          - {package: airflow_provider_handoff, environment: pypi-provider}
          - {package: airflow_handoff_sdk, environment: pypi-sdk}
    environment: ${{ matrix.environment }}
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: python-distributions
          path: built
      - run: mkdir dist && mv built/${{ matrix.package }}-* dist
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true # The Python SDK has its own version, which may not have changed.
