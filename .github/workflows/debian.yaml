# Runs a command where the local infrastructure can start: on Debian, as root.
name: debian

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # The compat groups build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: mamba-org/setup-micromamba@v2
      # A job's own `container` could do neither.
      - name: Free disk space and load kernel modules
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /usr/share/swift
          sudo modprobe --all br_netfilter vxlan vhost_net
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        # Machines need cgroups, loop devices, and directories that are not on an overlay.
        run: |
          docker run --rm --init --privileged --cgroupns=host \
            --volume /dev:/dev --volume /lib/modules:/lib/modules:ro \
            --volume /root --volume /tmp --volume /var --volume /run \
            --volume "$(go env GOROOT):/usr/local/go:ro" \
            --volume "$(command -v micromamba):/usr/local/bin/micromamba:ro" \
            --volume "$PWD:/src" --workdir /src \
            --env COMMAND --env CARGO_INCREMENTAL=0 \
            rust:1.100-bookworm bash -ec '
              export PATH=/usr/local/go/bin:$PATH
              git config --global safe.directory "*"
              rustup component add clippy rustfmt
              exec $COMMAND'
