#!/usr/bin/env bash
# Backups on a PVC, and restores in place.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

step turn on backups
age-keygen -o key.txt
kubectl -n tenant-a create secret generic backup-key --from-file=identity=key.txt
kubectl -n tenant-a apply -f - <<YAML
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
YAML
kubectl -n tenant-a label secret/backup-key pvc/backups guestcluster.dev/backup-storage=true
edit '{"backup": {"keySecret": "backup-key", "destination": {"pvc": {"claimName": "backups"}}}}'
kubectl -n tenant-a wait guestcluster/prod --for=condition=BackupHealthy --timeout=10m

step take, list, download and delete
backup=before-migration
kubectl guestcluster backup create prod --name "$backup" -n tenant-a
kubectl guestcluster backup list -n tenant-a | has "$backup"
kubectl guestcluster backup download "$backup" -n tenant-a
age -d -i key.txt ./*"$backup"* | wc -c | has '[0-9]{5}'
kubectl -n tenant-a patch gcb "$backup" --type=merge -p '{"spec":{"expire":true}}'
kubectl -n tenant-a wait --for=delete "gcb/$backup" --timeout=5m

step restore from the surviving member
settle
guest create configmap precious
xtask_infra fault cut tenant-a/prod-cp-1
xtask_infra fault cut tenant-a/prod-cp-2
eventually QuorumLost kubectl -n tenant-a describe guestcluster prod
# One machine is enough for the scripts that follow.
edit '{"controlPlane": {"replicas": 1}}'
confirm kubectl guestcluster restore prod -n tenant-a --from-member prod-cp-3
settle
guest get configmap precious

step cancel a restore
kubectl guestcluster backup create prod --name before-mistake -n tenant-a
guest delete configmap precious
timeout 4 kubectl guestcluster restore prod -n tenant-a --backup before-mistake --skip-backup --yes || [ $? = 124 ]
confirm kubectl guestcluster restore prod -n tenant-a --cancel
settle
refused guest get configmap precious | has NotFound

step restore a backup
confirm kubectl guestcluster restore prod -n tenant-a --backup before-mistake
guest get configmap precious
kubectl guestcluster backup list -n tenant-a | has 'prod-before-restore-.* Completed'
settle

step restore a downloaded file
kubectl guestcluster backup download before-mistake -n tenant-a
guest delete configmap precious
confirm kubectl guestcluster restore prod -n tenant-a --file ./before-mistake.tar.gz.age --key-secret backup-key
guest get configmap precious
settle
