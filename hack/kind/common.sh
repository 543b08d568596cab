# shellcheck shell=bash
# Sourced by the other scripts in this directory.

cluster=guestcluster
registry=$cluster-registry
export KUBECONFIG=$HOME/.kube/kind-$cluster

die() {
  echo "error: $*" >&2
  exit 1
}

require() {
  local program
  for program; do
    command -v "$program" >/dev/null || die "$program is not installed; see hack/kind/README.md"
  done
}

# Runs a command until it succeeds, for about five minutes.
retry() {
  for _ in {1..60}; do
    "$@" && return
    sleep 5
  done
  die "timed out: $*"
}

# The registry's IP address works from this machine and from CDI's importer Pods, without DNS.
registry_address() {
  docker inspect --format '{{.NetworkSettings.Networks.kind.IPAddress}}:5000' "$registry"
}
