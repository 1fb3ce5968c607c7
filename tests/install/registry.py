"""An npm registry on loopback, with just enough of the protocol to publish and install."""

import base64
import json
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from application import output


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        package = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path in self.server.files:
            self.send_error(403)
            return
        for name, attachment in package.pop("_attachments").items():
            self.server.files[f"{self.path}/-/{name}"] = base64.b64decode(attachment["data"])
        self.server.files[self.path] = json.dumps(package).encode()
        self.server.published.append(package["name"])
        self.do_GET()

    def do_GET(self):
        if self.path not in self.server.files:
            self.send_error(404)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.files[self.path])


@contextmanager
def registry(monkeypatch):
    """Point npm at an empty registry, and yield the list of the names that it receives."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, monkeypatch.context() as patch:
        server.files, server.published = {}, []
        address = f"//127.0.0.1:{server.server_port}/"
        Path("npmrc").write_text(f"{address}:_authToken=unused\n")
        settings = {"registry": f"http:{address}", "userconfig": Path.cwd() / "npmrc", "cache": Path.cwd() / "cache"}
        for name, value in settings.items():
            patch.delenv(f"NPM_CONFIG_{name.upper()}", raising=False)
            patch.setenv(f"npm_config_{name}", str(value))
        assert output("npm", "config", "get", "registry") == settings["registry"]
        Thread(target=server.serve_forever).start()
        try:
            yield server.published
        finally:
            server.shutdown()
