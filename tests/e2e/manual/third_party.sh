# shellcheck shell=bash
# Sourced by the scripts that run programs from GUESTCLUSTER_THIRD_PARTY.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

# The programs must not find the developer's settings, tokens or cloud credentials.
HOME=$(mktemp -d -p "$RUN_DIR")
unset "${!AWS_@}" KUBECACHEDIR
export PATH=$GUESTCLUSTER_THIRD_PARTY:$PATH AWS_EC2_METADATA_DISABLED=true
kubectl apply -f examples/namespace.yaml

# serve COMMAND...: runs a server until the script ends.
serve() {
	setpriv --pdeathsig KILL "$@" > "${log%.log}-server.log" 2>&1 3>&- &
}

# create_guest SPEC [FLAG...]: creates a guest of one machine, with this JSON in its spec.
create_guest() {
	kubectl create --dry-run=client -o json -f examples/lab.yaml |
		jq --arg name "$name" --argjson spec "$1" '.metadata.name = $name | .spec += $spec' |
		kubectl create -f - "${@:2}"
}

connect() {
	settle
	kubectl guestcluster kubeconfig "$name" -n "$ns" > prod.kubeconfig
}

# velero_manifests FLAG...: renders Velero for the bucket at S3_ENDPOINT, whose keys and CA are in S3_FILES.
velero_manifests() {
	printf '[default]\naws_access_key_id=%s\naws_secret_access_key=%s\n' \
		"$(cat "$S3_FILES/accessKeyId")" "$(cat "$S3_FILES/secretKey")" > credentials
	velero install --dry-run -o json --image registry.local/velero:test "$@" \
		--provider aws --plugins registry.local/velero-plugin-for-aws:test --use-volume-snapshots=false \
		--bucket backups --prefix velero --secret-file credentials --cacert "$S3_FILES/ca.crt" \
		--backup-location-config "region=eu-west-1,s3ForcePathStyle=true,s3Url=$S3_ENDPOINT" |
		jq '(.items[].spec.template.spec.containers[]?.env) += [{name: "AWS_EC2_METADATA_DISABLED", value: "true"}]'
}

# With --wait, Velero also exits with 0 after a failure.
completed() {
	has 'completed with status: Completed'
}
