# The checks of .ci/run and a few of check-release, as separate jobs in Debian 13 containers.
name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-latest
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: Lint
            packages: rustfmt rust-clippy codespell shellcheck python3-pip
            command: make lint
          - name: Lint with the latest Rust
            toolchain: stable
            packages: codespell shellcheck python3-pip
            command: make lint
          - name: Demo
            command: make demo
          - name: Tests
            command: make check
          - name: Tests with the latest Rust
            toolchain: stable
            command: make check
          - name: Real servers under sam-run
            node: 26
            packages: libatomic1
            command: make check-programs
          - name: systemd
            node: 26
            packages: libatomic1
            command: make check-systemd
          - name: Pacemaker
            command: make check-pacemaker
          - name: Upgrade
            command: make check-upgrade
          - name: i386
            packages: python3
            command: scripts/ci/check-i386
    container:
      image: debian:trixie
      # The cluster tests create network namespaces, and some checks mount file systems. --init reaps orphans.
      options: --privileged --init
    env:
      RUST: ${{ matrix.toolchain && 'rustup' || 'cargo rustc' }}
      PACKAGES: ${{ matrix.packages }}
      COMMAND: ${{ matrix.command }}
    steps:
      - name: Install packages
        run: |
          apt-get -q update
          echo "git make gcc libc6-dev $RUST ca-certificates pkgconf man-db $PACKAGES" |
            xargs apt-get -q install -y --no-install-recommends
      - if: matrix.toolchain
        run: rustup default ${{ matrix.toolchain }}
      - run: rustc --version
      - if: matrix.node
        uses: actions/setup-node@v7
        with:
          node-version: ${{ matrix.node }}
      - uses: actions/checkout@v7
        with:
          # make check-upgrade builds earlier releases.
          fetch-depth: 0
      # The files belong to the runner's user, so git would otherwise refuse to let root use them.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Run ${{ matrix.command }}
        run: scripts/ci/run-commands --expected-skips=.ci/expected-skips "$COMMAND"
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            target/steps
            target/check*.log
  old-glibc:
    name: glibc 2.28
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v3
      - run: make check-old-glibc
  dependencies:
    name: Licences and advisories
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      # Configured in deny.toml.
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          # Otherwise only the root package would be checked.
          arguments: --workspace
