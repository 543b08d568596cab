#!/usr/bin/env bash
# Moves an application with its files to a new, hardened guest, with Velero as an add-on. NODE is a spec.node
# that pulls from a local registry. Guests on fake hosts have no CSI driver, so Velero reads a local volume.
# shellcheck source=third_party.sh
. "$(dirname "$0")/third_party.sh"

guest_velero() {
	velero --kubeconfig prod.kubeconfig "$@"
}

# start_guest HARDENED: creates a guest with Velero and one empty PV.
start_guest() {
	create_guest "$(jq --argjson hardened "$1" '{
		node: (. + {preKubeadmCommands: ["mkdir -m 777 /var/lib/shop"]}), security: {$hardened},
		addons: {manifests: [{name: "velero", secret: "velero"}]}}' <<< "$NODE")"
	connect
	kubectl -n tenant-a wait "guestcluster/$name" --for=condition=AddonsReady --timeout=10m
	eventually Available guest_velero backup-location get
	guest create -f - <<YAML
apiVersion: v1
kind: PersistentVolume
metadata: {name: $name}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  local: {path: /var/lib/shop}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}
YAML
}

in_shop() {
	guest -n shop rollout status deployment/shop --timeout=5m >&2
	guest -n shop exec deployment/shop -c shop -- sh -ec "cd /data; $1"
}

files() {
	in_shop 'busybox sha256sum orders/*; busybox stat -c "%n %u %a" orders/*'
}

step make the add-on
registry=$(jq -r '.registryMirrors[0].endpoints[0]' <<< "$NODE")
jq -r '.trustedCAs[0]' <<< "$NODE" > "$HOME/registry.crt"
for image in velero velero-plugin-for-aws; do
	skopeo --insecure-policy copy --preserve-digests --dest-cert-dir "$HOME" \
		"oci-archive:$GUESTCLUSTER_THIRD_PARTY/$image.tar" "docker:${registry#https:}/$image:test"
done
velero_manifests --use-node-agent --default-volumes-to-fs-backup | gzip > velero.json.gz
kubectl -n tenant-a create secret generic velero --from-file=velero.json.gz
kubectl -n tenant-a label secret velero guestcluster.dev/addon=true

step run an application
start_guest false
guest create namespace shop
guest -n shop create -f - <<YAML
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
        - name: shop
          image: registry.local/busybox:1
          command: [sh, -c, 'trap exit TERM; sleep 3600 & wait']
          volumeMounts: [{name: data, mountPath: /data}]
          securityContext:
            runAsUser: 1000
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
YAML
in_shop 'mkdir orders; head -c 5000000 /dev/urandom > orders/large; umask 077; date > orders/private'
before=$(files)

step back it up, and lose the guest
guest_velero schedule create shop --schedule='0 2 * * *' --include-namespaces shop
guest_velero backup create --from-schedule shop --wait | completed
kubectl -n tenant-a delete guestcluster "$name"

step restore it in a new guest
name=next
start_guest true
eventually 'shop-.*Completed' guest_velero backup get
guest_velero restore create --from-schedule shop --wait | completed
diff <(echo "$before") - <<< "$(files)"
kubectl -n tenant-a delete "guestcluster/$name" secret/velero
