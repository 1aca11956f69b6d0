"""The API server that server.sh runs, and a way to it that can be cut."""

import http.client
import json
import os
import random
import signal
import socket
import ssl
import threading
import time
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit


def free_port():
    """`PORTS=19500-19999` says among which."""
    first, last = map(int, os.environ.get("PORTS", "0-0").split("-"))
    for port in random.sample(range(first, last + 1), last + 1 - first):
        with suppress(OSError), socket.create_server(("127.0.0.1", port)) as listener:
            return listener.getsockname()[1]
    raise OSError("no port is free")


class Api:
    """One connection of the administrator."""

    @staticmethod
    def local():
        """A connection for each thread that asks."""
        threads = threading.local()

        def get():
            if not hasattr(threads, "api"):
                threads.api = Api()
            return threads.api

        return get

    def __init__(self):
        self.kubeconfig = Path(os.environ["KUBECONFIG"])
        known = json.loads(self.kubeconfig.read_text())
        cluster = known["clusters"][0]["cluster"]
        self.token = known["users"][0]["user"]["token"]
        self.authority = cluster["certificate-authority"]
        self.port = urlsplit(cluster["server"]).port
        self.connection = None

    def ask(self, method, path, body=None, kind="application/json"):
        """Status and answer; asks again while the server is away."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        for _ in range(600):
            try:
                if self.connection is None:
                    context = ssl.create_default_context(cafile=self.authority)
                    self.connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=context, timeout=30)
                self.connection.request(method, path, json.dumps(body) if body else None, headers)
                answer = self.connection.getresponse()
                return answer.status, answer.read()
            except (OSError, http.client.HTTPException):
                self.connection = None
                time.sleep(0.1)
        raise TimeoutError("the API server does not answer")

    def put(self, folder, item):
        """Makes the object, or changes the one that is there. Tells what is wrong with it, if anything."""
        name, status = item["metadata"]["name"], item.get("status")
        code, said = self.ask("POST", folder, item)
        if code == 409:
            # Much of a pod is fixed: another one comes under its name.
            if item["kind"] in ("Pod", "Job", "ReplicaSet", "Service"):
                self.ask("DELETE", f"{folder}/{name}?gracePeriodSeconds=0&propagationPolicy=Background")
                code, said = self.ask("POST", folder, item)
            else:
                code, said = self.ask("PUT", f"{folder}/{name}", item)
        if code < 300 and status:
            patch = {"status": status}
            code, said = self.ask("PATCH", f"{folder}/{name}/status", patch, "application/merge-patch+json")
        return None if code < 300 else json.loads(said)["message"]

    def restart(self):
        # Asked to end it would wait a minute for those who watch.
        os.kill(int((self.kubeconfig.parent / "kube-apiserver.pid").read_text()), signal.SIGKILL)


class Way:
    """Passes connections on to the server, and cuts them when it is told to."""

    def __init__(self, port):
        self.to = port
        self.open = set()
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, _ = self.listener.accept()
            try:
                far = socket.create_connection(("127.0.0.1", self.to))
            except OSError:
                near.close()
                continue
            self.open |= {near, far}
            for pair in ((near, far), (far, near)):
                threading.Thread(target=self.carry, args=pair, daemon=True).start()

    def carry(self, source, sink):
        try:
            while data := source.recv(1 << 16):
                sink.sendall(data)
        except OSError:
            pass
        for end in (source, sink):
            self.open.discard(end)
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def cut(self):
        for end in list(self.open):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
