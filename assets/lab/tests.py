"""Tests of the HTTP client and of the certificates, against servers on loopback."""

import os
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import unittest
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

from lab.credentials import certify
from lab.http_client import HTTP_ERRORS, Client, StatusError, embedded_in, fetch

LIMIT_S = 60


class Echo(BaseHTTPRequestHandler):
    """Answers `PUT /STATUS` with that status and the request's body. `PUT /drop` closes the connection instead."""

    protocol_version = "HTTP/1.1"

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/drop":
            self.close_connection = True
            return
        self.send_response_only(int(self.path[1:]))
        self.send_header("Location", "/200")
        self.send_header("Token", self.headers.get("X-Consul-Token", "absent"))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Requests(unittest.TestCase):
    def setUp(self) -> None:
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Echo))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.shutdown)
        self.port = server.server_port
        self.url = f"http://127.0.0.1:{self.port}"

    def test_bytes_and_texts_are_sent_as_they_are_and_the_rest_as_json(self) -> None:
        for body, sent in (None, b""), (b"\xff", b"\xff"), ("ö", "ö".encode()), (0, b"0"), ({"a": 1}, b'{"a": 1}'):
            self.assertEqual(fetch("PUT", f"{self.url}/200", body, timeout_s=LIMIT_S).body, sent)

    def test_empty_token_is_sent(self) -> None:
        for token, seen in (None, "absent"), ("", ""), ("secret", "secret"):
            self.assertEqual(fetch("PUT", f"{self.url}/200", token=token, timeout_s=LIMIT_S).headers["Token"], seen)

    def test_proxies_and_redirects_are_ignored(self) -> None:
        with mock.patch.dict(os.environ, http_proxy="http://127.0.0.1:1", no_proxy=""):
            self.assertEqual(fetch("PUT", f"{self.url}/307", timeout_s=LIMIT_S).status, 307)

    def test_status_error_names_request_status_and_body(self) -> None:
        with self.assertRaisesRegex(StatusError, "^PUT /403: 403 denied$"):
            fetch("PUT", f"{self.url}/403", "denied\n", timeout_s=LIMIT_S).checked()
        client = Client("127.0.0.1", self.port, timeout_s=LIMIT_S)
        with self.assertRaisesRegex(StatusError, "^PUT /403: 403 denied$"), client.stream("PUT", "/403", "denied"):
            pass

    def test_connection_is_kept_until_an_error(self) -> None:
        connect = mock.Mock(side_effect=lambda seconds: socket.create_connection(("127.0.0.1", self.port), seconds))
        with Client("127.0.0.1", self.port, timeout_s=LIMIT_S, connect=connect) as client:
            client.request("PUT", "/500")
            self.assertRaises(HTTP_ERRORS, client.request, "PUT", "/drop")
            self.assertEqual(connect.call_count, 1)
            self.assertEqual(client.request("PUT", "/200").status, 200)
            self.assertEqual(connect.call_count, 2)

    def test_embedded_client_needs_no_repository(self) -> None:
        script = f"from lab.http_client import fetch\nprint(fetch('PUT', '{self.url}/200', 7, timeout_s=60).json())"
        output = subprocess.check_output([sys.executable, "-Ic", embedded_in(script)], timeout=LIMIT_S)
        self.assertEqual(output, b"7\n")


class Certificates(unittest.TestCase):
    def test_default_context_accepts_a_certified_server(self) -> None:
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        certify(directory, "ca")
        files = certify(directory, "localhost")
        serving = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        serving.load_cert_chain(files["cert_file"], files["key_file"])
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Echo))
        server.socket = serving.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.shutdown)

        context = ssl.create_default_context(cafile=files["ca_file"])
        client = HTTPSConnection("localhost", server.server_port, timeout=LIMIT_S, context=context)
        self.addCleanup(client.close)
        client.request("PUT", "/200", b"hello")
        self.assertEqual(client.getresponse().read(), b"hello")
