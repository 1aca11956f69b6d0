#!/usr/bin/env python3
"""Compares the CPU cost per sample of OTLP ingestion and of sending by remote write in Pharos and Prometheus.

    benches/protocols.py PHAROS PROMETHEUS [ROUNDS [SCRAPE_INTERVAL_SECONDS]]

CPU time is the user and system time of the server's process. Everything listens on loopback. Rounds alternate between
the servers, so that other load on the machine affects both equally. The cost of sending depends on the scrape interval,
because Pharos reads each series once for all its samples of five seconds.
"""
import http.client
import http.server
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse

PHAROS, PROMETHEUS = sys.argv[1:3]
ROUNDS = int(sys.argv[3]) if len(sys.argv) > 3 else 5
SENDERS, POINTS = 50, 500           # exporting processes, and points per process
INTERVAL = int(sys.argv[4]) if len(sys.argv) > 4 else 15
TARGETS, SAMPLES, SECONDS = max(50, 20 * INTERVAL), 1000, 30   # targets, samples per target, seconds per round


def free_port():
    with socket.socket() as s:
        s.bind(('127.0.0.1', 0))
        return s.getsockname()[1]


def varint(n):
    out = b''
    while n > 127:
        out, n = out + bytes([n & 127 | 128]), n >> 7
    return out + bytes([n])


def field(number, content):
    """Encodes a protobuf field: an int as a varint, a 1-tuple as 8 raw bytes, and anything else as length-delimited."""
    if isinstance(content, int):
        return varint(number << 3) + varint(content)
    if isinstance(content, tuple):
        return varint(number << 3 | 1) + content[0]
    content = content.encode() if isinstance(content, str) else content
    return varint(number << 3 | 2) + varint(len(content)) + content


def attribute(name, value):
    return field(1, name) + field(2, field(1, value))


TIME, VALUE = b'\x01TIMEOF\x02', b'\x03VALUE!\x04'


def export_request(sender):
    """Returns an export request and its number of samples.

    A fifth of the points are histograms with ten bounds, which yield 13 samples each. The others are counters.
    """
    resource = b''.join(field(1, attribute(*pair)) for pair in [
        ('service.name', 'shop'), ('service.instance.id', f'i{sender}'), ('host.name', f'host{sender}'), ('k8s.pod.name', f'shop-{sender}')])
    metrics, samples, per_metric = b'', 1, 25
    for m in range(POINTS // per_metric):
        is_histogram, points = m % 5 == 0, b''
        for p in range(per_metric):
            tags = [('http.request.method', 'GET'), ('http.route', f'/api/v1/items/{p}'), ('server.address', 'shop.example')]
            point = field(2, (struct.pack('<Q', 1_700_000_000_000_000_000),)) + field(3, (TIME,))
            if is_histogram:
                counts, bounds = struct.pack('<11Q', *range(11)), struct.pack('<10d', *(.005 * 2 ** i for i in range(10)))
                point += field(4, (struct.pack('<Q', 55),)) + field(5, (VALUE,)) + field(6, counts) + field(7, bounds)
                point += b''.join(field(9, attribute(*tag)) for tag in tags)
                samples += 13
            else:
                point += field(4, (VALUE,)) + b''.join(field(7, attribute(*tag)) for tag in tags)
                samples += 1
            points += field(1, point)
        temporality = field(2, 2) + (b'' if is_histogram else field(3, 1))
        metrics += field(2, field(1, f'http.server.metric{m}') + field(3, 's') + field(9 if is_histogram else 7, points + temporality))
    return field(1, field(1, resource) + field(2, metrics)), samples


class Server:
    def __init__(self, program, folder, config):
        self.port, self.config = free_port(), os.path.join(folder, 'prometheus.yml')
        self.configure(config, reload=False)
        is_pharos = program == PHAROS
        command = [program] + (['server'] if is_pharos else []) + [
            f'--config.file={self.config}', f'--web.listen-address=127.0.0.1:{self.port}', '--web.enable-lifecycle',
            '--web.enable-otlp-receiver', f'--storage.tsdb.path={folder}/data']
        self.process = subprocess.Popen(command, stdout=open(f'{folder}/log', 'w'), stderr=subprocess.STDOUT)
        while self.ask('GET', '/-/ready')[0] != 200:
            time.sleep(.1)

    def configure(self, config, reload=True):
        with open(self.config, 'w') as file:
            file.write(config)
        if reload:
            status, body = self.ask('POST', '/-/reload')
            assert status == 200, body

    def ask(self, method, path, body=b'', headers={}):
        try:
            connection = http.client.HTTPConnection('127.0.0.1', self.port, timeout=30)
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()
        except OSError as error:
            return 0, str(error)

    def number(self, query):
        result = json.loads(self.ask('GET', '/api/v1/query?query=' + urllib.parse.quote(query))[1])['data']['result']
        return float(result[0]['value'][1]) if result else 0

    def cpu(self):
        with open(f'/proc/{self.process.pid}/stat') as stat:
            ticks = stat.read().rsplit(')', 1)[1].split()[11:13]
        return sum(map(int, ticks)) / os.sysconf('SC_CLK_TCK')

    def stop(self):
        self.process.terminate()
        self.process.wait()


def otlp(server, requests, round):
    connection, before = http.client.HTTPConnection('127.0.0.1', server.port), server.cpu()
    for export in range(4):
        now, value = struct.pack('<Q', time.time_ns()), struct.pack('<d', round * 4 + export)
        for body, _ in requests:
            connection.request('POST', '/api/v1/otlp/v1/metrics', body.replace(TIME, now).replace(VALUE, value), {'Content-Type': 'application/x-protobuf'})
            answer = connection.getresponse()
            assert answer.read() is not None and answer.status == 200, answer.status
    # Wait, so that deferred garbage collection is included in the measurement.
    time.sleep(1)
    return (server.cpu() - before) / (4 * sum(samples for _, samples in requests))


class Loopback(http.server.BaseHTTPRequestHandler):
    protocol_version = 'HTTP/1.1'
    second, metrics = 0, b''

    def do_GET(self):
        second = int(time.time())
        if second != Loopback.second:
            metrics = ''.join(f'm{i % 20}{{path="/a/{i}",code="200"}} {second + i}\n' for i in range(SAMPLES))
            Loopback.second, Loopback.metrics = second, metrics.encode()
        self.answer(200, Loopback.metrics)

    def do_POST(self):
        self.rfile.read(int(self.headers['Content-Length']))
        self.answer(204, b'')

    def answer(self, status, body):
        self.send_response(status)
        self.send_header('Content-Type', 'text/plain; version=0.0.4')
        if status != 204:
            self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def sender(server, scrapes, destination):
    """Returns the CPU seconds per sent sample, and the samples sent per second.

    The cost is the difference between a round with remote_write and one without.
    """

    def total():
        return sum(float(line.rsplit(' ', 1)[1]) for line in server.ask('GET', '/metrics')[1].decode().splitlines()
                   if line.startswith('prometheus_remote_storage_samples_total'))

    costs, sent = [], 0
    for config in (scrapes, scrapes + destination):
        server.configure(config)
        # Prometheus starts scraping after five seconds, and creating the series must not count.
        time.sleep(8 + INTERVAL)
        cpu, before = server.cpu(), total()
        time.sleep(SECONDS)
        costs.append(server.cpu() - cpu)
        sent = total() - before
    return (costs[1] - costs[0]) / sent, sent / SECONDS


def show(what, found):
    middle = {name: sorted(figures)[len(figures) // 2] * 1e6 for name, figures in found.items()}
    print(f"{what}, CPU-µs: pharos {middle[PHAROS]:.2f}, prometheus {middle[PROMETHEUS]:.2f}, ratio {middle[PHAROS] / middle[PROMETHEUS]:.3f}", flush=True)


def main():
    with tempfile.TemporaryDirectory() as folder:
        folders = {program: os.path.join(folder, str(i)) for i, program in enumerate((PHAROS, PROMETHEUS))}
        [os.mkdir(own) for own in folders.values()]
        requests = [export_request(sender) for sender in range(SENDERS)]
        servers = {program: Server(program, own, '') for program, own in folders.items()}
        first = {program: [otlp(server, requests, 0)] for program, server in servers.items()}
        show('OTLP, a sample, four exports of which the first brings new series', first)
        found = {program: [] for program in servers}
        for round in range(1, ROUNDS + 1):
            for program, server in servers.items():
                found[program].append(otlp(server, requests, round))
        show('OTLP, a steady sample', found)
        query = 'count({job="shop"}) + sum({__name__=~"http_server_metric.*", job="shop"})'
        counts = {server.number(query) for server in servers.values()}
        assert len(counts) == 1, counts
        [server.stop() for server in servers.values()]

        loopback = http.server.ThreadingHTTPServer(('127.0.0.1', 0), Loopback)
        # Ignore connection errors, which are expected when servers are stopped.
        loopback.handle_error = lambda *_: None
        threading.Thread(target=loopback.serve_forever, daemon=True).start()
        port = loopback.server_port
        jobs = ''.join(f"- {{job_name: j{i}, scrape_interval: {INTERVAL}s, static_configs: [{{targets: ['127.0.0.1:{port}']}}]}}\n" for i in range(TARGETS))
        destination = f'remote_write:\n- url: http://127.0.0.1:{port}/write\n'
        found = {PHAROS: [], PROMETHEUS: []}
        for round in range(ROUNDS):
            for program in found:
                own = os.path.join(folder, f'{round}-{len(found[program])}-{program == PHAROS}')
                os.mkdir(own)
                server = Server(program, own, 'scrape_configs:\n' + jobs)
                cost, rate = sender(server, 'scrape_configs:\n' + jobs, destination)
                server.stop()
                found[program].append(cost)
                print(f'  {os.path.basename(program)}: {cost * 1e6:.2f} at {rate:.0f} samples a second', flush=True)
        show('remote_write, a sample that is sent', found)


main()
