# Runs .ci/run, which is what a maintainer runs before a change lands, in a Debian 13.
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
  debian-13:
    runs-on: ubuntu-latest
    timeout-minutes: 40
    container:
      image: debian:trixie
      # The cluster tests make network namespaces, and the checks mount file systems.
      options: --privileged
    steps:
      - name: Install what the checkout needs
        run: |
          apt-get -q update
          apt-get -q install -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          # make check-upgrade builds the last release.
          fetch-depth: 0
      # The files belong to the user of the runner, and git refuses them to root otherwise.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: target/fresh-trixie-root-logs
  dependencies:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      # Licences, known vulnerabilities and banned crates: deny.toml.
      - uses: EmbarkStudios/cargo-deny-action@v2
