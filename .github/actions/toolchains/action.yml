name: Toolchains
description: Install the compilers and runtimes that the tests of the SDKs need.
runs:
  using: composite
  steps:
    # The versions are pinned, so that a new compiler or linter cannot fail an unrelated change.
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: dtolnay/rust-toolchain@master
      with:
        toolchain: "1.100.1"
        components: clippy, rustfmt
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: 25
