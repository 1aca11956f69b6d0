"""A mock of the Kubernetes API server that lists and watches objects, and records Events."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit


def resource_of(kind):
    return {"Endpoints": "endpoints", "Prometheus": "prometheuses"}.get(kind, kind.lower() + "s")


class ApiServer(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.changed = threading.Condition()
        # The resource version of a change is its position in `log`, counted from 1.
        self.objects, self.log, self.events = {}, [], []
        # The status with which the requests for a resource fail. The key "*" stands for all.
        self.refusals, self.refused = {}, 0
        self.kubeconfig = folder / "kubeconfig"
        cluster = {"name": "it", "cluster": {"server": f"http://127.0.0.1:{self.server_port}"}}
        self.kubeconfig.write_text(json.dumps({"current-context": "it", "contexts": [{"name": "it", "context": {"cluster": "it"}}], "clusters": [cluster]}))

    def put(self, kind, namespace, name, labels=None, **fields):
        key = (resource_of(kind), namespace, name)
        if namespace and ("namespaces", "", namespace) not in self.objects:
            self.put("Namespace", "", namespace)
        with self.changed:
            old = self.objects.get(key, {}).get("metadata", {})
            identity = {"namespace": namespace, "name": name, "uid": old.get("uid", f"uid-{len(self.log)}"), "labels": labels or {}}
            self.objects[key] = {"kind": kind, "metadata": {**identity, "generation": old.get("generation", 0) + 1}, **fields}
            self._record("MODIFIED" if old else "ADDED", key, self.objects[key])

    def delete(self, kind, namespace, name):
        key = (resource_of(kind), namespace, name)
        with self.changed:
            self._record("DELETED", key, self.objects.pop(key))

    def refuse(self, refusals):
        """Also ends the watches of these resources."""
        with self.changed:
            self.refusals = refusals
            self.changed.notify_all()

    def reasons(self, name):
        return [event["reason"] for event in self.events if event["involvedObject"]["name"] == name]

    def _record(self, change, key, found):
        versioned = {**found, "metadata": {**found["metadata"], "resourceVersion": str(len(self.log) + 1)}}
        self.log.append((key, {"type": change, "object": versioned}))
        self.changed.notify_all()

    def handle_error(self, *_):
        pass  # Nodes are killed while they watch.


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.events.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.respond(201, {})

    def do_GET(self):
        api, url = self.server, urlsplit(self.path)
        query, (*_, scope, namespace, resource) = dict(parse_qsl(url.query)), url.path.split("/")
        name = query.get("fieldSelector", "").removeprefix("metadata.name=")

        def is_wanted(key):
            return key[0] == resource and (scope != "namespaces" or key[1] == namespace) and name in ("", key[2])

        def refusal():
            return api.refusals.get(resource) or api.refusals.get("*")

        if status := refusal():
            api.refused += 1
            return self.respond(status, {"message": "refused by the test"})
        if "watch" not in query:
            with api.changed:
                items = [found for key, found in api.objects.items() if is_wanted(key)]
                return self.respond(200, {"kind": "List", "metadata": {"resourceVersion": str(len(api.log))}, "items": items})
        self.respond(200)
        version = int(query["resourceVersion"])
        while not refusal():
            with api.changed:
                api.changed.wait_for(lambda: len(api.log) > version or refusal())
                changes, version = api.log[version:], len(api.log)
            self.wfile.write(b"".join(json.dumps(event).encode() + b"\n" for key, event in changes if is_wanted(key)))

    def respond(self, status, body=None):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(b"" if body is None else json.dumps(body).encode())

    def log_message(self, *_):
        pass
