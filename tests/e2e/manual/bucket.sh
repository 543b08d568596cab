#!/usr/bin/env bash
# Backs up to S3, loses the namespace, and restores. S3_FILES has the keys and CA of S3_ENDPOINT.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

id=$(cat "$S3_FILES/accessKeyId") key=$(cat "$S3_FILES/secretKey") bucket=backups
create_s3_secret() {
	kubectl -n tenant-a create secret generic backup-s3 --from-literal=accessKeyId="$id" --from-literal=secretKey="$key"
	kubectl -n tenant-a label secret backup-key backup-s3 guestcluster.dev/backup-storage=true
	kubectl -n tenant-a patch secret backup-s3 -p "{\"data\": {\"ca.crt\": \"$(base64 -w0 "$S3_FILES/ca.crt")\"}}"
}

step back up to S3
guest create configmap in-the-bucket
create_s3_secret
edit "{\"backup\": {\"destination\": {\"pvc\": null, \"s3\": {\"endpoint\": \"$S3_ENDPOINT\",
	\"region\": \"eu-west-1\", \"bucket\": \"$bucket\", \"credentialsSecret\": \"backup-s3\"}}}}"
kubectl -n tenant-a wait guestcluster/prod --for=condition=BackupHealthy --timeout=10m

step lose the namespace
refused kubectl delete namespace tenant-a | has allow-data-loss
kubectl annotate namespace tenant-a guestcluster.dev/allow-data-loss=true
kubectl delete namespace tenant-a

step restore from the bucket
kubectl create namespace tenant-a
kubectl label namespace tenant-a guestcluster.dev/guests=true
kubectl -n tenant-a create secret generic backup-key --from-file=identity=key.txt
create_s3_secret
confirm kubectl guestcluster restore prod -n tenant-a --key-secret backup-key --s3-secret backup-s3 \
	--s3-endpoint "$S3_ENDPOINT" --s3-region eu-west-1 --s3-bucket "$bucket"
refused guest --server "https://$(field guestcluster/prod .status.endpoint)" get nodes | has Forbidden
kubectl guestcluster kubeconfig prod -n tenant-a > prod.kubeconfig
guest get configmap in-the-bucket
