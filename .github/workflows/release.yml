# Builds the Debian packages, an APT repository, the images and the Helm chart for a tag.
#
# The results are artifacts of the run; nothing is published.  The secret APT_SIGNING_KEY signs
# the repository (see packaging/release/apt-repository.sh).
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-latest
    outputs:
      version: ${{ steps.tag.outputs.version }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: tag
        run: |
          version=$(packaging/release/check-tag.sh "$GITHUB_REF_NAME")
          echo "version=$version" >> "$GITHUB_OUTPUT"

  packages:
    needs: version
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      matrix:
        debian: [bookworm, trixie]
        postgresql: [15, 16, 17, 18]
    container: debian:${{ matrix.debian }}
    steps:
      # The packages take their revision from the time of the commit, so all builds agree on it.
      - name: Install git
        run: |
          apt-get update -q
          apt-get install -q -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: packaging/release/packages.sh ${{ matrix.postgresql }} build/packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.debian }}-${{ matrix.postgresql }}
          path: build/packages
          if-no-files-found: error

  repository:
    needs: packages
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          merge-multiple: true
          path: build/packages
      - run: packaging/release/apt-repository.sh build/packages build/apt
        env:
          APT_SIGNING_KEY: ${{ secrets.APT_SIGNING_KEY }}
      - uses: actions/upload-artifact@v4
        with:
          name: apt-repository
          path: build/apt
          if-no-files-found: error

  images:
    needs: version
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      matrix:
        postgresql: [15, 16, 17, 18]
    env:
      # The tag that the chart uses by default
      TAG: ${{ needs.version.outputs.version }}-pg${{ matrix.postgresql }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: |
          docker build -f packaging/container/Containerfile --build-arg PG_MAJOR=${{ matrix.postgresql }} -t "multimaster:$TAG" .
          docker run --rm "multimaster:$TAG" mtm --version
          docker save -o "multimaster-$TAG.tar" "multimaster:$TAG"
      - uses: actions/upload-artifact@v4
        with:
          name: image-pg${{ matrix.postgresql }}
          path: multimaster-*.tar
          if-no-files-found: error

  chart:
    needs: version
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: azure/setup-helm@v4
      - run: |
          helm lint --strict packaging/helm/multimaster
          helm package --destination build/chart packaging/helm/multimaster
      - uses: actions/upload-artifact@v4
        with:
          name: chart
          path: build/chart
          if-no-files-found: error
