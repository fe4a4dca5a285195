"""Serves an object's methods on the socket given by the peer. A call is POST /METHOD with a JSON array of arguments."""

import json
import os
from http.server import BaseHTTPRequestHandler
from socketserver import UnixStreamServer


class Refused(Exception):
    """An error that is reported to the caller."""


def serve(methods):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.answer(200 if self.path == "/health" else 404, b"", "text/plain")

        def do_POST(self):
            arguments = json.loads(self.rfile.read(int(self.headers["content-length"])))
            try:
                # A mutator commits before it returns, because an acknowledged write must be durable.
                result = methods[self.path[1:]](*arguments)
                self.answer(200, json.dumps(result).encode(), "application/json")
            except Refused as refused:
                problem = json.dumps({"title": "Refused", "detail": str(refused)})
                self.answer(422, problem.encode(), "application/problem+json")

        def answer(self, status, body, kind):
            self.send_response(status)
            self.send_header("content-type", kind)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            """Requests are not logged, because the peer already counts calls."""

    UnixStreamServer(os.environ["UPSTART_SOCKET"], Handler).serve_forever()
