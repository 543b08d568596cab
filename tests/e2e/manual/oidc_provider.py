"""A fake OIDC provider with the public client that the manual asks for. Everyone signs in as Ada.

Its argument is its URL. tls.crt and tls.key in HOME serve TLS, and the key also signs tokens.
"""

import base64
import hashlib
import json
import os
import secrets
import ssl
import subprocess
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

ISSUER = sys.argv[1]
REDIRECTS = ["http://localhost:8000", "http://localhost:18000"]
CLAIMS_BY_SCOPE = {"email": "ada@example.com", "groups": ["dev", "platform"]}
requests_by_code = {}


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(arguments, data=b""):
    return subprocess.check_output(["openssl", *arguments.split()], input=data)


def id_token(request):
    claims = {name: value for name, value in CLAIMS_BY_SCOPE.items() if name in request["scope"].split()}
    claims.update(iss=ISSUER, aud=request["client_id"], sub="1", nonce=request["nonce"], exp=int(time.time()) + 3600)
    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
    return signed + "." + encode(openssl("dgst -sha256 -sign tls.key", signed.encode()))


class Provider(BaseHTTPRequestHandler):
    def reply(self, body):
        data = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def do_GET(self):
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        if url.path == "/.well-known/openid-configuration":
            self.reply({
                "issuer": ISSUER,
                "authorization_endpoint": f"{ISSUER}/authorize",
                "token_endpoint": f"{ISSUER}/token",
                "jwks_uri": f"{ISSUER}/keys",
                "code_challenge_methods_supported": ["S256"],
            })
        elif url.path == "/keys":
            modulus = openssl("rsa -in tls.key -noout -modulus").decode().split("=")[1]
            self.reply({"keys": [{"kty": "RSA", "e": "AQAB", "n": encode(bytes.fromhex(modulus))}]})
        elif url.path == "/authorize" and query["redirect_uri"] in REDIRECTS:
            code = secrets.token_hex()
            requests_by_code[code] = query
            self.send_response(302)
            self.send_header("Location", query["redirect_uri"] + "?" + urlencode({"code": code, "state": query["state"]}))
            self.send_header("Content-Length", "0")
            self.end_headers()
        else:
            self.send_error(400)

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        request = requests_by_code.pop(form["code"])
        if request["code_challenge"] == encode(hashlib.sha256(form["code_verifier"].encode()).digest()):
            self.reply({"token_type": "Bearer", "access_token": "unused", "id_token": id_token(request)})
        else:
            self.send_error(400)


os.chdir(os.environ["HOME"])
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("tls.crt", "tls.key")
server = ThreadingHTTPServer((urlsplit(ISSUER).hostname, urlsplit(ISSUER).port), Provider)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
