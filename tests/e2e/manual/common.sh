# shellcheck shell=bash
# Sourced by every script. A command from the manual must stay as it is written there, except that a variable
# may replace a name or an image.
#
# CHECKOUT      the project's directory
# BINARIES      the directory of the built plugin and xtask
# INFRA         the name of the local infrastructure
# RUN_DIR       its run directory
# IMAGE         the node image; NEXT_VERSION and NEXT_IMAGE are those of the next minor
set -Eeuo pipefail
trap 'echo "  failed at ${BASH_SOURCE[0]##*/}:$LINENO: $BASH_COMMAND" >&3' ERR

# The terminal gets the steps and the failure, and the log everything else.
log=$RUN_DIR/logs/manual-$(basename "$0" .sh).log
exec 3>&1 > "$log" 2>&1
trap 'test $? = 0 || tail -n 25 "$log" >&3' EXIT

export PATH=$RUN_DIR/dist:$BINARIES:$PATH
unset HTTP_PROXY HTTPS_PROXY http_proxy https_proxy
export ns=tenant-a name=prod

# A user's checkout, with our node image in the examples, because there is no mirror to bake from.
if [ ! -d "$RUN_DIR/manual" ]; then
	mkdir -p "$RUN_DIR/manual/target"
	cp -r "$CHECKOUT"/{charts,config,examples} "$RUN_DIR/manual"
	ln -s "$RUN_DIR/dist" "$RUN_DIR/manual/target/dist"
	find "$RUN_DIR/manual/examples" -name '*.yaml' ! -name gpu.yaml ! -name demo.yaml \
		-exec sed -i -e "s|^  version: v1.36.3$|&\n  image: {registry: $IMAGE}|" \
		-e "s|^    - version: v1.36.3$|&\n      image: {registry: $IMAGE}|" {} +
fi
cd "$RUN_DIR/manual"

step() {
	echo "==> $*"
	printf '  %4d s  %s\n' "$SECONDS" "$*" >&3
}

# has PATTERN: fails unless stdin matches.
has() {
	local text
	text=$(cat)
	echo "$text" >&2
	grep -qE -- "$1" <<< "$text"
}

# eventually PATTERN COMMAND...: repeats the command for up to three minutes, until its output matches.
eventually() {
	local end=$((SECONDS + 180))
	until "${@:2}" 2>&1 | grep -E -- "$1"; do
		[ "$SECONDS" -lt "$end" ] || { "${@:2}" | has "$1"; return; }
		sleep 2
	done
}

# refused COMMAND...: prints the error of a command that must fail.
refused() {
	if "$@" 2>&1; then return 1; fi
}

# Runs a command on a terminal, and answers its question with yes.
confirm() {
	SHELL=bash script -qec "$(printf '%q ' "$@")" /dev/null <<< y
}

xtask_infra() {
	guestcluster-xtask infra --name "$INFRA" "$@"
}

# edit SPEC: merges JSON into the guest's spec.
edit() {
	kubectl -n "$ns" patch guestcluster "$name" --type=merge -p "{\"spec\": $1}"
}

# Waits until the guest is Ready and has nothing left to do.
settle() {
	local true='.conditions[] | select(.status == "True") | .type'
	local check=".metadata.generation == .status.observedGeneration and ([.status | $true]
		| index(\"UpToDate\") and index(\"Ready\") and (index(\"Reconciling\") | not))"
	local end=$((SECONDS + 600))
	until kubectl -n "$ns" get guestcluster "$name" -o json | jq -e "$check" > /dev/null; do
		[ "$SECONDS" -lt "$end" ]
		sleep 2
	done
}

# field OBJECT PATH: prints a field of an object in the guest's namespace.
field() {
	kubectl -n "$ns" get "$1" -o "jsonpath={$2}"
}

# The tour's wrappers. Set limit to end a watch after that many seconds.
infra() {
	timeout "${limit:-0}" kubectl "$@"
}

guest() {
	kubectl --kubeconfig prod.kubeconfig "$@"
}

# For scripts that start a shard.
ensure_operator() {
	helm upgrade --install guestcluster-operator charts/guestcluster-operator \
		--namespace guestcluster-system --create-namespace --wait
	kubectl apply -f examples/namespace.yaml
}

# Prints the example guest, unprotected, with one control-plane machine and one worker.
small_guest() {
	sed 's/replicas: 3/replicas: 1/' examples/guestcluster.yaml
	echo '  controlPlane: {replicas: 1}'
	echo '  deletion: {protected: false}'
}
