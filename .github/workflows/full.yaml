name: full

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: full-${{ github.ref }}

jobs:
  shards:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    outputs:
      list: ${{ steps.shards.outputs.list }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: shards
        shell: bash
        run: |
          count=$(cargo xtask test --full --list | sed -n 's/^shards: //p')
          list=$(seq --separator=, --format="\"%g/$count\"" "$count")
          echo "list=[$list]" >>"$GITHUB_OUTPUT"

  test:
    needs: shards
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.shards.outputs.list) }}
    uses: ./.github/workflows/debian.yaml
    with:
      command: cargo xtask test --full --kvm --shard ${{ matrix.shard }}
