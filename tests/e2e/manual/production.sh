#!/usr/bin/env bash
# Follows docs/production.md, except for the game day. S3_FILES has the keys and CA of S3_ENDPOINT.
# The log shows each command of the page with its output.

# The endpoint has a name in the site's DNS, so this script needs a resolv.conf of its own.
[ -n "${OWN_MOUNTS-}" ] || OWN_MOUNTS=1 exec unshare --mount --propagation private bash "$0"
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

show() {
	echo "\$ $*" >&2
	"$@"
}

ns=payments
id=$(cat "$S3_FILES/accessKeyId") key=$(cat "$S3_FILES/secretKey")
# The router serves S3, the site's DNS and the OIDC provider.
router=${S3_ENDPOINT#https://}
router=${router%:*}
host=prod.site.test issuer=https://$router:18443

# Other scripts have their own key.txt and prod.kubeconfig.
rm -rf production
mkdir production
cd production
ln -s ../target target

step provide DNS and an identity provider
echo "nameserver $router" > resolv.conf
mount --bind resolv.conf /etc/resolv.conf
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=provider -addext "subjectAltName=IP:$router" \
	-keyout tls.key -out tls.crt
HOME=$PWD setpriv --pdeathsig KILL python3 "$CHECKOUT/tests/e2e/manual/oidc_provider.py" "$issuer" \
	> "${log%.log}-server.log" 2>&1 3>&- &
eventually jwks_uri curl -fsS --cacert tls.crt "$issuer/.well-known/openid-configuration"

step replace the placeholders
sed -e "s|prod.k8s.example.com|$host|" -e 's|203.0.113.0/24|10.0.0.0/8|' \
	-e "s|https://login.example.com|$issuer|" -e "s|https://s3.example.com|$S3_ENDPOINT|" \
	-e 's|guest-backups|backups|' -e "s|# ca: .*|ca: $(jq -Rs . tls.crt | sed 's/\\/&&/g')|" \
	../examples/production.yaml > production.yaml
refused grep -E '^[^#]*example\.com' production.yaml

step create the namespace and the Secrets
show kubectl create namespace payments
show kubectl label namespace payments guestcluster.dev/guests=true
show age-keygen -o key.txt
show kubectl -n payments create secret generic backup-key --from-file=identity=key.txt
kubectl -n payments create secret generic backup-s3 --from-literal=accessKeyId="$id" --from-literal=secretKey="$key"
show kubectl -n payments label secret backup-key backup-s3 guestcluster.dev/backup-storage=true
kubectl -n payments patch secret backup-s3 -p "{\"data\": {\"ca.crt\": \"$(base64 -w0 "$S3_FILES/ca.crt")\"}}"

step apply the manifest
show kubectl apply -f production.yaml 2>&1 | refused has Warning
address=$(eventually '^[0-9.]+$' field service/prod-api '.status.loadBalancer.ingress[0].ip')
show kubectl -n payments get service prod-api | has "LoadBalancer .* $address "
echo "$address $host" > "$RUN_DIR/site-hosts"
show kubectl -n payments wait --for=condition=Ready --timeout=15m guestcluster/prod
settle
show kubectl -n payments get guestcluster prod | has "3/3 +3/3 +$host:6443"

step sign in
# A fake of kubelogin, which prints a token of the provider. kubelogin.sh runs the real one.
challenge=$(printf verifier | openssl dgst -sha256 -binary | basenc --base64url | tr -d =)
query="client_id=kubernetes&scope=email+groups&state=1&nonce=1&code_challenge=$challenge"
redirect=$(curl -fsS --cacert tls.crt -o /dev/null -w '%{redirect_url}' \
	"$issuer/authorize?$query&redirect_uri=http://localhost:8000")
curl -fsS --cacert tls.crt -d "${redirect#*\?}&code_verifier=verifier" "$issuer/token" > token.json
install /dev/stdin kubectl-oidc_login <<'SH'
#!/bin/sh
exec jq '(env.KUBERNETES_EXEC_INFO | fromjson | {apiVersion, kind}) + {status: {token: .id_token}}' "${0%/*}/token.json"
SH
PATH=$PWD:$PATH
show kubectl guestcluster kubeconfig prod -n payments --oidc --oidc-scope groups > prod.kubeconfig
refused grep client-key-data prod.kubeconfig
eventually yes guest auth can-i list nodes
show kubectl --kubeconfig prod.kubeconfig auth whoami | has oidc:platform
show kubectl --kubeconfig prod.kubeconfig get nodes -L guestcluster.dev/host | has 'prod-general-3 +Ready .* host-'

step check the backups
show kubectl -n payments wait guestcluster/prod --for=condition=BackupHealthy --timeout=10m
show kubectl guestcluster backup list -n payments | has 'schedule +Completed .* Passed'

step rehearse a restore
show kubectl --kubeconfig prod.kubeconfig create configmap canary
show kubectl guestcluster backup create prod --name drill -n payments | has 'Stored payments/prod/'
show kubectl --kubeconfig prod.kubeconfig delete configmap canary
show confirm kubectl guestcluster restore prod -n payments --backup drill | has 'Restore 1 completed'
eventually yes guest auth can-i get configmaps
show kubectl --kubeconfig prod.kubeconfig get configmap canary | has '^canary '
show kubectl guestcluster backup download drill -n payments
show age -d -i key.txt drill.tar.gz.age | tar -tz | has snapshot.db

step alerts and fencing
# The Prometheus operator is not installed, so its CRDs have no schema here.
for kind in ServiceMonitor PrometheusRule; do
	kubectl create -f - <<YAML
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ${kind,,}s.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  names: {kind: $kind, plural: ${kind,,}s}
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
YAML
done
crds=({servicemonitors,prometheusrules}.monitoring.coreos.com)
kubectl wait --for=condition=Established crd "${crds[@]}"
show helm upgrade guestcluster-operator target/dist/guestcluster-operator-*.tgz --namespace guestcluster-system \
	--reset-then-reuse-values --set serviceMonitor.enabled=true,prometheusRule.enabled=true --wait
kubectl -n guestcluster-system get servicemonitors -o name | has guestcluster-operator
kubectl -n guestcluster-system get prometheusrules -o yaml | grep -c 'alert: GuestControlPlaneDown' | has 1
show kubectl guestcluster check | has 'WARN +fencing'

step check the guest
settle
# The components are probed about once a minute, so a failure during the restore can linger.
eventually '^is (True)?$' kubectl -n payments get guestcluster prod \
	-o 'jsonpath=is {.status.conditions[?(@.type=="ComponentsHealthy")].status}'
show kubectl guestcluster check prod -n payments | tee check.txt
for item in ready control-plane protection backups off-site-backups etcd-disk encryption volume-backups \
	api-address api-clients sign-in; do
	grep -qE "^PASS +$item " check.txt
done

step clean up
helm rollback guestcluster-operator --namespace guestcluster-system --wait
kubectl delete crd "${crds[@]}"
edit '{"deletion": {"protected": false}}'
kubectl -n payments delete guestcluster prod
kubectl annotate namespace payments guestcluster.dev/allow-data-loss=true
kubectl delete namespace payments
: > "$RUN_DIR/site-hosts"
