#!/usr/bin/env bash
# Runs game days on a small guest.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

ensure_operator
small_guest > guest.yaml

step all experiments, and some of them
kubectl guestcluster gameday -f guest.yaml --experiments kill-member,restore -o json > report.json &
some=$!
kubectl guestcluster gameday -f guest.yaml | has replace-control-plane
wait "$some"
jq . report.json | has restore

step clean up after a killed game day
kubectl guestcluster gameday -f guest.yaml &
killed=$!
name=$(eventually gameday- kubectl -n tenant-a get guestcluster --no-headers -o custom-columns=:metadata.name)
kill -KILL "$killed"
kubectl -n tenant-a delete hm,guestcluster,gcb,pvc,secret -l "guestcluster.dev/gameday=$name" | has deleted
kubectl -n tenant-a get guestcluster,vm -o name | refused has gameday
