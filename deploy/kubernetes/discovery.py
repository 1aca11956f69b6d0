#!/usr/bin/env python3
"""Whether Pharos finds in a cluster what Prometheus finds, and at what cost. Beside an API server that takes pods as they are:
CONTROLLERS=no WITHOUT_PLUGINS=ServiceAccount server.sh discovery.py PHAROS PROMETHEUS

Both follow the same server while objects come, change and go at random, connections are cut and the server restarts. In the end the
targets of Pharos have to be those that a new Pharos and a new Prometheus find. The Prometheus that was there all the time may know less:
of pods behind endpoints it sees some changes only with the next one of the endpoints.
Nothing is scraped then. With --pods=10000 so many pods are scraped, on loopback, and then all of them get another address, as when they restart:
the time from there to the first scrape, memory, processor and requests are told.
"""

import argparse
import json
import os
import random
import resource
import subprocess
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import objects
from api import Api, Way, free_port
from pods import Pods, address

ATTACH = "attach_metadata: {node: true, namespace: true, deployment: true, job: true, cronjob: true}"
JOBS = {
    "node": "role: node",
    "service": "role: service, attach_metadata: {namespace: true}",
    "ingress": "role: ingress, attach_metadata: {namespace: true}",
    **{role: f"role: {role}" for role in ("pod", "endpoints", "endpointslice")},
    **{f"{role}-attached": f"role: {role}, {ATTACH}" for role in ("pod", "endpoints", "endpointslice")},
    "some": "role: pod, namespaces: {names: [shop, batch]}, selectors: [{role: pod, label: 'team=a', field: 'status.phase=Running'}]",
}
DROP = "relabel_configs: [{source_labels: [__address__], regex: '.*', action: drop}]"
SCRAPE_SECONDS = 15
COST = "{:.0f} MiB, {:.1f} s of a processor, {:.0f} requests"


class Program:
    """A server with one job for each of `jobs`, and what it has found."""

    def __init__(self, name, command, api, folder, jobs=JOBS, settings=DROP):
        self.name, self.way, self.folder = name, Way(api.port), folder / name
        self.folder.mkdir()
        access = (
            f"api_server: 'https://127.0.0.1:{self.way.port}', authorization: {{credentials: {api.token}}}, "
            f"tls_config: {{ca_file: {api.authority}}}"
        )
        lines = [f"  - {{job_name: {job}, kubernetes_sd_configs: [{{{role}, {access}}}], {settings}}}" for job, role in jobs.items()]
        self.config = self.folder / "prometheus.yml"
        self.config.write_text("\n".join(["scrape_configs:", *lines, ""]))
        self.port = free_port()
        self.log = (self.folder / "log").open("w")
        arguments = [part.format(config=self.config, data=self.folder / "data", port=self.port) for part in command]
        self.process = subprocess.Popen(arguments, stdout=self.log, stderr=self.log)

    def get(self, path):
        for _ in range(600):
            try:
                with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}", timeout=60) as answer:
                    return answer.read().decode()
            except OSError:
                time.sleep(0.1)
        raise TimeoutError(f"{self.name} does not answer:\n{Path(self.log.name).read_text()[-2000:]}")

    def targets(self):
        """The labels of each target before relabelling, by job."""
        found = {}
        for target in json.loads(self.get("/api/v1/targets?state=dropped"))["data"]["droppedTargets"]:
            labels = target["discoveredLabels"]
            text = json.dumps({name: value for name, value in labels.items() if name == "__address__" or name.startswith("__meta")}, sort_keys=True)
            found.setdefault(labels["job"], set()).add(text)
        return found

    def cost(self):
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        requests = [line for line in self.get("/metrics").splitlines() if line.startswith("prometheus_sd_kubernetes_http_request_total{")]
        return int(status["RssAnon"].split()[0]) / 1024, seconds, sum(float(line.rsplit(" ", 1)[1]) for line in requests)


def differences(programs):
    """What one has and the other lacks, of each job."""
    first, second = (program.targets() for program in programs)
    for job in JOBS:
        for having, lacking, name in ((first, second, programs[0].name), (second, first, programs[1].name)):
            yield from (f"{job}: only {name} has {labels}" for labels in having.get(job, set()) - lacking.get(job, set()))


def agree(programs, seconds=60):
    """Waits until both have the same."""
    until = time.monotonic() + seconds
    while found := list(differences(programs)):
        if time.monotonic() > until:
            raise SystemExit("\n".join([f"{len(found)} differences between {programs[0].name} and {programs[1].name}", *found[:6]]))
        time.sleep(1)


def churn(api, start, arguments):
    """Random changes, then a comparison."""
    chance = random.Random(arguments.seed)
    programs = [start(name) for name in ("pharos", "prometheus")]
    counts = {"put": 0, "refused": 0, "deleted": 0, "cut": 0, "restarts": 0}
    kinds = [*objects.PATHS, "Pod", "Pod", "EndpointSlice", "Endpoints"]
    for turn in range(arguments.changes):
        folder, item = objects.make(chance, chance.choice(kinds))
        if chance.random() < 0.3:
            api.ask("DELETE", f"{folder}/{item['metadata']['name']}?gracePeriodSeconds=0&propagationPolicy=Background")
            counts["deleted"] += 1
        elif wrong := api.put(folder, item):
            counts["refused"] += 1
            print(f"refused: {wrong}")
        else:
            counts["put"] += 1
        if chance.random() < 0.02:
            chance.choice(programs).way.cut()
            counts["cut"] += 1
        if turn % 700 == 350:
            api.restart()
            counts["restarts"] += 1
    for name in ("new pharos", "new prometheus"):
        agree([programs[0], start(name)])
    print(f"the Prometheus that was there all the time has {len(list(differences(programs)))} differences")
    found = {job: len(targets) for job, targets in programs[0].targets().items()}
    print(f"equal after {counts}: {found}")


def load(api, start, arguments):
    """Many pods restart together, and what they cost each program."""
    # A connection for each pod.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    chance, pods, local, path = random.Random(arguments.seed), Pods(), Api.local(), objects.PATHS["Pod"].format("shop")

    def make(number):
        item = objects.make(chance, "Pod")[1]
        item["metadata"]["name"] = f"pod-{number}"
        item["spec"] = {"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": pods.port}]}]}
        del item["status"]
        wrong = local().put(path, item)
        assert not wrong, wrong

    def each(change):
        with ThreadPoolExecutor(8) as pool:
            return list(pool.map(change, range(arguments.pods)))

    def restart(turn):
        """When each new address was sent to the API server."""

        def one(number):
            ip, at = address(turn, number), time.monotonic()
            status = {"status": {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}]}}
            code, said = local().ask("PATCH", f"{path}/pod-{number}/status", status, "application/merge-patch+json")
            assert code == 200, said
            return ip, at

        return dict(each(one))

    each(make)
    given = restart(1)
    for turn, name in enumerate(("pharos", "prometheus"), 2):
        pods.forget()
        began = time.monotonic()
        program = start(name, {"pod": JOBS["pod"]}, f"scrape_interval: {SCRAPE_SECONDS}s")
        pods.wait_scraped(given)
        print(f"{name}: all are scraped {time.monotonic() - began:.1f} s after its start; " + COST.format(*program.cost()), flush=True)
        with spending(program, "a minute without changes"):
            time.sleep(60)
        with spending(program, "the restart"):
            given = restart(turn)
            pods.wait_scraped(given)
            waits = sorted(pods.first_scrape(ip) - at for ip, at in given.items())
            print(
                f"{name}: new addresses within {max(given.values()) - min(given.values()):.0f} s; to the first scrape "
                f"{waits[len(waits) // 2]:.1f} s in the middle, {waits[len(waits) * 99 // 100]:.1f} s for 99 %, {waits[-1]:.1f} s at most"
            )
        program.process.terminate()
        program.process.wait()


@contextmanager
def spending(program, what):
    began, before = time.monotonic(), program.cost()
    yield
    after = program.cost()
    cost = COST.format(after[0], after[1] - before[1], after[2] - before[2])
    print(f"{program.name}: {what}, {time.monotonic() - began:.0f} s; {cost}; load {os.getloadavg()[0]:.1f}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("prometheus", help="3.16, for its labels are compared")
    parser.add_argument("--changes", type=int, default=3000)
    parser.add_argument("--pods", type=int, default=0)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    api = Api()
    commands = {
        "pharos": [arguments.pharos, "server", "--config.file={config}", "--storage.path={data}", "--web.listen-address=127.0.0.1:{port}"],
        "prometheus": [arguments.prometheus, "--config.file={config}", "--storage.tsdb.path={data}", "--web.listen-address=127.0.0.1:{port}"],
    }
    for namespace in objects.NAMESPACES:
        api.ask("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": {"team": namespace}}})
    with tempfile.TemporaryDirectory(prefix="pharos-discovery.") as folder:
        started = []

        def start(name, *scrapes):
            started.append(Program(name, commands[name.removeprefix("new ")], api, Path(folder), *scrapes))
            return started[-1]

        try:
            (load if arguments.pods else churn)(api, start, arguments)
        finally:
            for program in started:
                program.process.terminate()
            for program in started:
                program.process.wait()


main()
