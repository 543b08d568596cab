name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  plugin:
    strategy:
      matrix:
        include:
          - {platform: darwin-amd64, runner: macos-15, target: x86_64-apple-darwin}
          - {platform: darwin-arm64, runner: macos-15, target: aarch64-apple-darwin}
          - {platform: linux-arm64, runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu}
          - {platform: windows-amd64, runner: windows-2025, target: x86_64-pc-windows-msvc}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      TARGET: ${{ matrix.target }}
      RUSTFLAGS: -C target-feature=+crt-static
    steps:
      # The binary embeds templates and scripts, whose line endings must stay.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - run: rustup target add "$TARGET"
      - run: cargo build --release --locked --package guestcluster-cli --target "$TARGET"
      - uses: actions/upload-artifact@v6
        with:
          name: plugin-${{ matrix.platform }}
          path: |
            target/${{ matrix.target }}/release/kubectl-guestcluster
            target/${{ matrix.target }}/release/kubectl-guestcluster.exe
          if-no-files-found: error

  build:
    needs: plugin
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # The node image is built on Debian, as root, with mounts and chroot.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # `dist` finds the stale test jobs in the history.
          fetch-depth: 0
      - run: git config --global safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: azure/setup-helm@v4
      - uses: actions/download-artifact@v7
        with:
          pattern: plugin-*
          path: target/plugins
      - name: Check that the tag is the version
        run: test "$(cargo xtask --version)" = "xtask ${GITHUB_REF_NAME#v}"
      - name: Build the artifacts
        run: |
          flags=()
          for binary in target/plugins/plugin-*/*; do
            flags+=("--plugin-for=$(basename "$(dirname "$binary")" | cut -d- -f2-)=$binary")
          done
          cargo xtask dist "${flags[@]}" --image "ghcr.io/${GITHUB_REPOSITORY,,}/operator" \
            --download-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - name: Add clusterctl's files
        working-directory: target/dist
        run: |
          for file in "../../config/clusterctl/infrastructure-guestcluster/$GITHUB_REF_NAME"/*; do
            sed "s|registry.local/guestcluster/operator|ghcr.io/${GITHUB_REPOSITORY,,}/operator|" "$file" >"${file##*/}"
            sha256sum "${file##*/}" >>SHA256SUMS
          done
      - run: cargo xtask image
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: |
            target/dist
            target/image/node.oci.tar
          compression-level: 0

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: azure/setup-helm@v4
      - uses: actions/download-artifact@v7
        with:
          name: release
      - run: sha256sum --check --strict SHA256SUMS
        working-directory: dist
      - name: Push the images and the chart
        run: |
          base=ghcr.io/${GITHUB_REPOSITORY,,}
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          skopeo copy oci-archive:dist/guestcluster-operator.oci.tar "docker://$base/operator:${GITHUB_REF_NAME#v}"
          # The node image is tagged with its Kubernetes version.
          name=$(tar -xOf image/node.oci.tar index.json | jq -r '.manifests[0].annotations["io.containerd.image.name"]')
          skopeo copy oci-archive:image/node.oci.tar "docker://$base/node:${name##*:}-${GITHUB_REF_NAME#v}"
          helm push dist/guestcluster-operator-*.tgz "oci://$base/charts"
      - name: Create the release
        run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --notes "See CHANGELOG.md, and docs/upgrade-notes.md for the upgrade steps."

  book:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: cargo install --locked mdbook@0.5.2 mdbook-mermaid@0.17.0
      - run: hack/book/build.sh "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME"
        env:
          # The 404 page finds its styles through this path.
          MDBOOK_OUTPUT__HTML__SITE_URL: /${{ github.event.repository.name }}/
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/book/html

  publish-book:
    needs: [book, publish]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
