name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    uses: ./.github/workflows/debian.yaml
    with:
      command: .ci/run
  rustdoc:
    uses: ./.github/workflows/debian.yaml
    with:
      command: cargo xtask check rustdoc
