# For a tag such as v0.6.0, pushes the container image and drafts a release with the files of
# `cargo xtask dist`. Started by hand, it builds and checks both, and publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo xtask dist
      - name: Check that the tag names this version
        if: github.event_name == 'push'
        run: ls "target/dist/tidings-client-${GITHUB_REF_NAME#v}.tgz"
      - name: Install and start the packages
        working-directory: ${{ runner.temp }}
        run: |
          npm install "$GITHUB_WORKSPACE"/target/dist/tidings-server-*.tgz
          node_modules/.bin/tidings --version
          python3 -m venv venv
          venv/bin/pip install "$GITHUB_WORKSPACE"/target/dist/tidings_server-*.whl
          venv/bin/tidings demo &
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:8080/readyz
          kill $!
          wait $!
      - name: Start the binary on glibc 2.17
        if: runner.os == 'Linux'
        run: >
          docker run --rm --volume "$RUNNER_TEMP/venv/bin/tidings:/tidings:ro"
          docker.io/library/centos:7 /tidings --version
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  image:
    # No image is pushed for a tag whose packages fail their checks.
    needs: packages
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: >
          docker build --file deploy/Containerfile --tag tidings
          --build-arg "TIDINGS_COMMIT=${GITHUB_SHA::7}" .
      - run: docker run --rm tidings --version
      - name: Push the image for this architecture
        if: github.event_name == 'push'
        env:
          ARCH: ${{ matrix.arch }}
          GH_TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$ARCH"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker tag tidings "$image"
          docker push "$image"

  release:
    if: github.event_name == 'push'
    needs: [packages, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - name: Combine the images under the version's tag
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - uses: actions/download-artifact@v6
        with:
          path: artifacts
      - name: Draft the release
        run: |
          mkdir dist
          # Every runner builds the two client packages; one copy of each remains.
          for runner in artifacts/*; do cp "$runner"/* dist; done
          cd dist
          sha256sum tidings* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*
