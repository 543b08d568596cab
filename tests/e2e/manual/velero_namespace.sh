#!/usr/bin/env bash
# Loses a guest's namespace and PVs, but not the storage behind them, and restores the objects with Velero.
# Also stop at a failure inside identity.
shopt -s inherit_errexit
# shellcheck source=third_party.sh
. "$(dirname "$0")/third_party.sh"

identity() {
	field vm,dv '.items[*].metadata.name'
	field pvc '.items[*].spec.volumeName'
	field secret/prod-ca '.data.tls\.crt'
	field secret/prod-cp-1-user-data '.metadata.annotations.guestcluster\.dev/created-at' | grep .
	field service/prod-cp-1 .spec.clusterIP
	field service/prod-api '.spec.ports[0].nodePort'
	guest get node,configmap -o 'jsonpath={.items[*].metadata.uid}'
}

step an earlier guest retains a volume
create_guest '{"deletion": {"disks": "Retain"}, "controlPlane": {"machine": {"rootDisk": {"storageClassName": "missing"}}}}'
kubectl -n tenant-a wait guestcluster/prod '--for=jsonpath={.metadata.finalizers}'
kubectl -n tenant-a create -f - <<YAML
apiVersion: cdi.kubevirt.io/v1beta1
kind: DataVolume
metadata:
  name: earlier
  labels: {guestcluster.dev/cluster: prod, guestcluster.dev/disk: volume}
spec:
  source: {blank: {}}
  storage: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
YAML
kubectl -n tenant-a wait pvc/earlier --for=create
kubectl -n tenant-a delete guestcluster prod

step start Velero and a guest
create_guest '{}'
velero install --crds-only
# Fake hosts cannot run its images, but a restore reads its Deployment.
velero_manifests --namespace velero |
	jq '.items[] | select(.kind | IN("Namespace", "BackupStorageLocation", "Deployment"))
		| select(.kind == "Deployment").spec.replicas = 0' | kubectl apply -f -
mkdir "$HOME/plugins"
cp "$GUESTCLUSTER_THIRD_PARTY/velero-plugin-for-aws" "$HOME/plugins"
AWS_SHARED_CREDENTIALS_FILE=$PWD/credentials serve "$GUESTCLUSTER_THIRD_PARTY/velero" server \
	--plugin-dir "$HOME/plugins" --metrics-address 127.0.0.1:8085
eventually Available velero backup-location get
connect
guest create configmap before-the-loss
before=$(identity) uid=$(field guestcluster/prod .metadata.uid)

step back up
read -ra volumes <<< "$(field pvc '.items[*].spec.volumeName')"
kubectl patch pv "${volumes[@]}" -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'
velero backup create tenant-a --include-namespaces tenant-a --exclude-resources pods --wait | completed

step lose the namespace
kubectl -n tenant-a delete guestcluster prod
kubectl annotate namespace tenant-a guestcluster.dev/allow-data-loss=true
kubectl delete namespace tenant-a
kubectl delete pv "${volumes[@]}"

step restore
kubectl -n velero apply -f config/velero/adopt-disks.yaml
velero restore create --from-backup tenant-a --wait --preserve-nodeports --resource-modifier-configmap adopt-disks \
	--exclude-resources guestclusters,pods,virtualmachineinstances,virtualmachineinstancemigrations,endpoints,endpointslices | completed
velero restore create --from-backup tenant-a --wait --include-resources guestclusters | completed
settle

step it is the same guest, with a new admin group
eventually Forbidden eval 'guest get nodes || true'
connect
diff <(echo "$before") - <<< "$(identity)"
field guestcluster/prod .status.originalUID | has "$uid"

step deleting it leaves only that volume
kubectl -n tenant-a delete guestcluster prod
kubectl -n tenant-a annotate dv earlier guestcluster.dev/allow-data-loss=true
kubectl -n tenant-a delete dv earlier
eventually 'No resources' kubectl -n tenant-a get vm,dv,pvc,secret,service -l guestcluster.dev/cluster
kubectl patch pv "${volumes[@]}" -p '{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}'
velero restore delete --all --confirm
kubectl delete namespace velero
