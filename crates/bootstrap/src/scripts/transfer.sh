#!/bin/sh
# Exchanges a file with a restore's Pod: transfer GET|PUT FILE SERVER_IP SERVER_PORT
# With POLL, it makes one short attempt.
set -eu

method=$1
file=$2
ip=$3
port=$4
pki=/etc/kubernetes/pki/etcd
patience=5
[ -z "${POLL:-}" ] || patience=2

with_curl() {
	if [ "$method" = GET ]; then set -- --output; else set -- --header Expect: --upload-file; fi
	curl --fail --silent --show-error --noproxy '*' --connect-timeout "$patience" --speed-time 60 \
		--resolve "snapshot:$port:$ip" --cacert "$pki/ca.crt" \
		--cert "$pki/healthcheck-client.crt" --key "$pki/healthcheck-client.key" \
		"$@" "$file" "https://snapshot:$port/${file##*/}"
}

# cloud-init needs Python, so every node image has it.
with_python() {
	"$(command -v python3 || echo /usr/libexec/platform-python)" -c '
import http.client, os, shutil, socket, ssl, sys
method, file, ip, port, pki, patience = sys.argv[1:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
tls.load_verify_locations(pki + "/ca.crt")
tls.load_cert_chain(pki + "/healthcheck-client.crt", pki + "/healthcheck-client.key")
server = http.client.HTTPConnection("snapshot")
server.sock = tls.wrap_socket(socket.create_connection((ip, int(port)), int(patience)), server_hostname="snapshot")
server.sock.settimeout(60)
body = open(file, "rb") if method == "PUT" else None
server.request(method, "/" + os.path.basename(file), body, {"Content-Length": os.path.getsize(file) if body else 0})
response = server.getresponse()
if response.status == 200 and not body:
    with open(file, "wb") as output:
        shutil.copyfileobj(response, output)
if response.status != 200 or response.length:
    sys.exit("the transfer failed or is incomplete: HTTP %d" % response.status)
' "$method" "$file" "$ip" "$port" "$pki" "$patience"
}

attempt() {
	if command -v curl >/dev/null; then with_curl; else with_python; fi
}

# A failed attempt can mean that the Pod is being recreated.
for _ in $(seq 30); do
	if attempt; then exit 0; fi
	[ -z "${POLL:-}" ] || break
	sleep 4
done
exit 1
