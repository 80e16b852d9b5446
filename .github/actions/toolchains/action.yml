name: Toolchains
description: Install the compilers and runtimes that the tests of the SDKs need.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: stable
        cache: false
    - uses: dtolnay/rust-toolchain@stable
      with:
        components: clippy, rustfmt
    - uses: actions/setup-node@v5
      with:
        node-version: 22
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 17
