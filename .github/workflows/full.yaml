name: full

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: full-${{ github.ref }}

env:
  # `cargo xtask test --full --list` prints how many are needed. Fewer only take longer.
  SHARDS: 30

jobs:
  shards:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      list: ${{ steps.shards.outputs.list }}
    steps:
      - id: shards
        run: echo "list=[$(seq --separator=, --format="\"%g/$SHARDS\"" "$SHARDS")]" >>"$GITHUB_OUTPUT"

  test:
    needs: shards
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.shards.outputs.list) }}
    uses: ./.github/workflows/debian.yaml
    with:
      command: cargo xtask test --full --kvm --shard ${{ matrix.shard }}
