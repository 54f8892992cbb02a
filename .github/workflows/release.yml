# Turns a tag such as v1.2.3 into a draft release with the files of .ci/release. It publishes to no registry.
# This workflow has never run: only actionlint has checked it.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      # The image may lack Python, in which the script is written.
      - run: apt-get update && apt-get install -y --no-install-recommends python3 && .ci/release
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: .build/dist
          include-hidden-files: true
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes "See a2-changes(7)."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
