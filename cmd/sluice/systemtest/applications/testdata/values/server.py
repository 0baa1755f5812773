"""Responds with the model that a lenient application would act on. It prints its URL."""

import gzip
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs


class Handler(BaseHTTPRequestHandler):
    def models(self):
        path, _, query = self.path.partition("?")
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if path == "/query":
            return parse_qs(query).get("model", [])[-1:]
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        if "urlencoded" in self.headers["Content-Type"]:
            return parse_qs(body.decode()).get("model", [])
        calls = json.loads(body)  # which also detects UTF-16
        return [call["params"]["model"] for call in (calls if isinstance(calls, list) else [calls])]

    def do_POST(self):
        try:
            models = [f"{model:g}" if isinstance(model, float) else str(model) for model in self.models() if model is not None]
        except (ValueError, KeyError, TypeError, OSError):
            models = []
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(models).encode())

    def log_message(self, *args):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
