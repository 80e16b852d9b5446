version: 2
# Python packages are missing here, because `make constraints` resolves them for each Airflow release.
updates:
  - package-ecosystem: github-actions
    directories: ["/", "/.github/actions/toolchains"]
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}
  - package-ecosystem: gomod
    directories: ["/sdks/go", "/benchmarks/sdks/go"]
    schedule: {interval: monthly}
    groups:
      go: {patterns: ["*"]}
  - package-ecosystem: cargo
    directories: ["/sdks/rust", "/benchmarks/sdks/rust", "/benchmarks/native_dags"]
    schedule: {interval: monthly}
    groups:
      rust: {patterns: ["*"]}
  - package-ecosystem: npm
    directories: ["/tests/languages/node", "/tests/languages/node_conformance"]
    schedule: {interval: monthly}
    groups:
      node: {patterns: ["*"]}
