#!/bin/sh
# What the cases share. Each runs in an empty $HOME.

cp "$PKI"/* .
mkdir .kube
server=https://127.0.0.1:$A
trust="certificate-authority: $PKI/ca.crt"
user='token: t'
cluster='' context='' name=c

# Prints a kubeconfig from the variables above.
config() {
	cat <<END
apiVersion: v1
kind: Config
current-context: $name
clusters: [{name: $name, cluster: {server: "$server", $trust, $cluster}}]
contexts: [{name: $name, context: {cluster: $name, user: $name, $context}}]
users: [{name: $name, user: {$user}}]
END
}

# Runs the program, with that kubeconfig unless the case wrote its own.
run() {
	[ -e .kube/config ] || config >.kube/config
	# shellcheck disable=SC2086
	"$PROGRAM" $ARGUMENTS "$@" || true
}

# Makes the user an exec plugin that runs script $1, which may set $status. $2 adds settings.
plugin() {
	cat >.kube/login <<END
#!/bin/sh
printf '%s\n' "\$KUBERNETES_EXEC_INFO" >>$HOME/logins
status='"token": "exec"'
$1
printf '{"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status": {%s}}' "\$status"
END
	chmod +x .kube/login
	user="exec: {apiVersion: client.authentication.k8s.io/v1beta1, command: ./login, ${2-}}"
}

# Makes the user an exec plugin that asks for its token.
prompt() {
	# shellcheck disable=SC2016
	plugin 'echo Password: >&2; read -r answer; status="\"token\": \"${answer:-none}\""' "${1-}"
}

# Gives the case a Pod's ServiceAccount. Needs a mount namespace.
pod() {
	mount -t tmpfs none /var/run
	account=/var/run/secrets/kubernetes.io/serviceaccount
	mkdir -p $account
	cp ca.crt $account
	printf pod >$account/token
	printf jobs >$account/namespace
	export KUBERNETES_SERVICE_HOST=127.0.0.1 KUBERNETES_SERVICE_PORT="$B"
}
