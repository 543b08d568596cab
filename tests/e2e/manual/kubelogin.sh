#!/usr/bin/env bash
# Signs in with kubelogin and the plugin's kubeconfig, at a fake provider on ROUTER. curl is the browser.
# shellcheck source=third_party.sh
. "$(dirname "$0")/third_party.sh"

step create a guest with a provider
issuer=https://$ROUTER:18443
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=provider -addext "subjectAltName=IP:$ROUTER" \
	-keyout "$HOME/tls.key" -out "$HOME/tls.crt"
serve python3 "$CHECKOUT/tests/e2e/manual/oidc_provider.py" "$issuer"
install /dev/stdin "$HOME/xdg-open" <<'SH'
#!/bin/sh
exec curl -fsSL -m 60 --cacert "$HOME/tls.crt" -o /dev/null "$1"
SH
PATH=$HOME:$PATH
create_guest "$(jq -n --arg issuerURL "$issuer" --rawfile ca "$HOME/tls.crt" '{
	controlPlane: {oidc: {$issuerURL, $ca, clientID: "kubernetes", usernameClaim: "email", groupsClaim: "groups"}},
	security: {groupBindings: [{group: "dev", clusterRole: "view"}]}}')"
settle

step sign in without groups
kubectl guestcluster kubeconfig prod -n tenant-a --oidc > prod.kubeconfig
eventually 'Username.*ada@example.com' guest auth whoami
refused guest get pods | has Forbidden

step the group may read, and not write
kubectl guestcluster kubeconfig prod -n tenant-a --oidc --oidc-scope groups > prod.kubeconfig
eventually coredns guest -n kube-system get pods
refused guest create configmap mine | has forbidden
kubectl -n tenant-a delete guestcluster prod
