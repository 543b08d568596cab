name: kind

on:
  push:
    branches: [main]
  pull_request:
    paths: [hack/kind/**, examples/guestcluster.yaml, .github/workflows/kind.yaml]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: kind-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # Before the build, which takes up to two hours.
  runner:
    runs-on: ${{ vars.KIND_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 5
    steps:
      - run: |
          if [ "$(nproc)" -lt 4 ]; then
            echo "::error::The guest needs 4 CPUs: name a larger runner in the variable KIND_RUNNER"
            exit 1
          fi

  build:
    needs: runner
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The node image is built on Debian, as root, with mounts and chroot.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache-dependency-path: tests/tools/*/go.sum
      - uses: azure/setup-helm@v4
      - run: cargo xtask dist
      - run: cargo xtask image
      - uses: actions/upload-artifact@v6
        with:
          name: build
          path: |
            target/dist
            target/image/node.oci.tar
          compression-level: 0
          retention-days: 3

  smoke:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          # The README's guest, on the oldest KubeVirt for Kubernetes 1.36 and on the newest.
          - {kubevirt: v1.8.4, cdi: v1.65.0}
          - {kubevirt: v1.10.0, cdi: v1.66.0}
          # A guest with the node image that a release publishes.
          - {kubevirt: v1.9.0, cdi: v1.65.0, archive: target/image/node.oci.tar}
    runs-on: ${{ vars.KIND_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 90
    env:
      KUBEVIRT_VERSION: ${{ matrix.kubevirt }}
      CDI_VERSION: ${{ matrix.cdi }}
    steps:
      - uses: actions/checkout@v5
      - uses: azure/setup-helm@v4
      - uses: helm/kind-action@v1.14.0
        with:
          version: v0.32.0
          kubectl_version: v1.36.1
          install_only: true
      - name: Prepare the runner
        run: |
          # Five nodes' images and the VM disks need the space.
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
          sudo modprobe --all br_netfilter vhost_net
          sudo sysctl fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=1048576
          sudo apt-get update
          sudo apt-get install --yes skopeo
      - uses: actions/download-artifact@v7
        with:
          name: build
          path: target
      - name: Verify the artifacts
        working-directory: target/dist
        run: |
          sha256sum --check SHA256SUMS
          chmod +x kubectl-guestcluster
      - run: hack/kind/up.sh
      - run: hack/kind/smoke.sh target/dist ${{ matrix.archive }}
      - name: Show the cluster's state
        if: failure()
        run: |
          set +e
          export KUBECONFIG="$HOME/.kube/kind-guestcluster"
          kubectl get nodes,pods,services,pvc --all-namespaces -o wide
          kubectl -n tenant-a describe guestcluster,vmi,datavolumes
          kubectl -n guestcluster-system logs -l app.kubernetes.io/name=guestcluster-operator --prefix --tail=300
          kubectl -n tenant-a logs -l kubevirt.io=virt-launcher -c guest-console-log --prefix --tail=300
      - if: always()
        run: hack/kind/down.sh
