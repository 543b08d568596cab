#!/bin/sh
# patch-kubevirt.sh SOURCE [no-dummy-links]: patches a copy of KubeVirt's source. ADR 6 explains each patch.
set -eu
cd "$1"

# replace FILE PATTERN TEXT: fails if a KubeVirt update has changed the line.
replace() {
	grep -q "$2" "$1" || { echo "$1 no longer contains $2" >&2; exit 1; }
	sed -i "s/$2/$3/" "$1"
}

# Only pull-mode backups use libnbd.
storage=pkg/virt-launcher/virtwrap/storage
rm $storage/nbd_client.go
replace $storage/backup_tunnel.go 'nbdv1.RegisterNBDServer(srv, .*' 'var _ nbdv1.NBDServer'

# The bridge binding parks the Pod's IP on a dummy link. An empty bridge holds it just as well.
if [ "${2:-}" = no-dummy-links ]; then
	replace pkg/network/setup/netpod/netpod.go 'nmstate.TypeDummy' 'nmstate.TypeBridge'
fi
