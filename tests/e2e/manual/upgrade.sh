#!/usr/bin/env bash
# Upgrades the guest, undoes that, and replaces its machines.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

backup=before-upgrade
kubectl guestcluster backup create prod --name "$backup" -n tenant-a

step upgrade
infra -n "$ns" patch guestcluster "$name" --type=merge \
	-p '{"spec":{"version":"v1.37.2","image":{"registry":"'"$NEXT_IMAGE"'"}}}'
kubectl -n tenant-a patch guestcluster prod --type=merge -p '{"spec":{"version":"v1.37.2"}}' | has 'no change'
kubectl -n tenant-a wait --for=condition=UpToDate --timeout=60m guestcluster/prod
infra -n "$ns" wait "guestcluster/$name" --for=condition=UpToDate --timeout=20m
guest get nodes | refused has v1.36

step undo the upgrade
confirm kubectl guestcluster restore prod -n tenant-a --backup "$backup" \
	--patch "{\"spec\":{\"version\":\"v1.36.3\",\"image\":{\"registry\":\"$IMAGE\"}}}"
settle
guest get nodes | refused has "$NEXT_VERSION"

step replace all machines
kubectl -n tenant-a get vm -o name > before
kubectl -n tenant-a patch guestcluster prod --type=merge -p "{\"spec\":{\"rolloutAfter\":\"$(date -u +%FT%TZ)\"}}"
settle
kubectl -n tenant-a get vm -o name | refused grep -xFf before
