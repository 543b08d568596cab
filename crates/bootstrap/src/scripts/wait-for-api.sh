#!/bin/sh
# Waits until an API server's answer contains a text: wait-for-api HOST PORT PATH TEXT PID INTERVAL
# Prints why it takes long, and gives up when process PID has ended.
#
# Nothing secret is sent and the answer is only a hint, so the server is not verified.

# cloud-init needs Python, so every node image has it.
exec "$(command -v python3 || echo /usr/libexec/platform-python)" -u -c '
import http.client, os, socket, ssl, sys, time
host, port, path, text, caller, interval = sys.argv[1:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
api = http.client.HTTPSConnection(host, int(port), timeout=2, context=tls)
told, told_at = None, time.monotonic()
while os.path.exists("/proc/" + caller):
    try:
        api.request("GET", path)
        response = api.getresponse()
        if text.encode() in response.read() and response.status == 200:
            sys.exit(0)
        cause = "%s answers %d without %s" % (path, response.status, text)
    except (OSError, http.client.HTTPException) as error:
        cause = "cannot connect to %s:%s: %s" % (host, port, error)
        if isinstance(error, socket.timeout):
            cause += ". With Cilium, set socketLB.hostNamespaceOnly=true"
    # Until the endpoint is routed, another server may answer at its address.
    api.close()
    if cause != told and time.monotonic() - told_at > 20:
        told, told_at = cause, time.monotonic()
        print(cause)
    time.sleep(float(interval))
sys.exit(1)
' "$@"
