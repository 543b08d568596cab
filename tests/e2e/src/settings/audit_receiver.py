"""Appends each audited object's name, with the URL's path, to the file `events`."""

import http.server
import json
import socketserver
import ssl
import sys

address, port, token = sys.argv[1:]


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        events = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.headers["Authorization"] != f"Bearer {token}":
            self.send_error(401)
            return
        with open("events", "a", buffering=1) as log:
            for event in events["items"]:
                log.write(f"{self.path.split('?')[0]} {event['objectRef'].get('name')}\n")
        self.send_response(204)
        self.end_headers()

    def log_request(self, *_):
        pass


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("server.crt", "server.key")
# Unlike HTTPServer, it looks up no host name.
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer.request_queue_size = 128
server = socketserver.ThreadingTCPServer((address, int(port)), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
