#!/usr/bin/env bash
# Deletes the cluster and the registry that up.sh created.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

require docker kind
kind delete cluster --name "$cluster"
docker rm --force --volumes "$registry"
