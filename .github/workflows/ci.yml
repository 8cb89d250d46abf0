# Runs .ci/run and a build with GCC 16 for every change, "make check-full" and "make soak" every night, and
# "make check-release" on request.
#
# The tests need root and a privileged container, because they create namespaces and mounts,
# and the whole history, because they build earlier releases.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  MTM_CACHE: /var/tmp/multimaster-cache

jobs:
  check:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      options: --privileged --init --shm-size=10g
    steps:
      # Without git, the checkout would be an archive that has no history.
      - name: Install git and make
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git make
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      # For the versions of PostgreSQL that Debian 12 lacks
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: ${{ env.MTM_CACHE }}
          key: builds-${{ github.sha }}
          restore-keys: builds-
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            **/build/log
            **/build/tests
            build/lint.log
            **/tests/*/log
            **/tests/regress/regression.diffs

  # The other jobs use the compiler of Debian 12, where the packages are built.
  gcc-16:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: gcc:16
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: apt-get update -q && scripts/install-packages.sh build
      - run: make -j"$(nproc)" CC=gcc COPT=-Werror

  # A job may last six hours.  The next soak continues where this one stopped.
  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: debian:12
      options: --privileged --init --shm-size=10g
    steps:
      - name: Install git and make
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git make
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      # For the versions of PostgreSQL that Debian 12 lacks
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache/restore@v4
        with:
          path: build/tests/soak/results
          key: soak-${{ github.sha }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: soak-
      - run: make -k ${{ github.event_name == 'schedule' && 'check-full soak MINUTES=180' || 'check-release' }}
        timeout-minutes: 340
      - uses: actions/cache/save@v4
        if: always()
        with:
          path: build/tests/soak/results
          key: soak-${{ github.sha }}-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            build/log
            build/tests
            **/tests/*/log
