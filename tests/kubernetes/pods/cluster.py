"""Starts a whole Kubernetes cluster with DNS and a bucket, inside the namespaces that ../run.sh has created."""

import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from control_plane import ControlPlane, control_plane
from isolation import assert_isolated
from machines import CONTROL_ADDRESS, NUMBERS, create_network, start_machine

# Only a fault has to wait this long.
WAIT_SECONDS_MAX = 420
BUCKET = {"endpoint": f"http://{CONTROL_ADDRESS}:8333", "region": "us-east-1", "accessKeyId": "key", "secretAccessKey": "secret"}
# The lifetime of records is that of kubeadm's clusters.
COREFILE = """
. {{
    bind {address}
    kubernetes cluster.local {{
        kubeconfig {kubeconfig} test
        ttl 30
    }}
    cache 30
}}
"""
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
}


def wait_until(what: str, holds: Callable[[], object]) -> None:
    until = time.monotonic() + WAIT_SECONDS_MAX
    while not holds():
        assert time.monotonic() < until, f"not within {WAIT_SECONDS_MAX} s: {what}"
        time.sleep(1)


def start_controllers(api: ControlPlane) -> None:
    common = [f"--kubeconfig={api.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    accounts = [f"--service-account-private-key-file={api.key}", f"--root-ca-file={api.authority.certificate}"]
    api.start("kube-controller-manager", "kube-controller-manager", *common, *accounts, f"--flex-volume-plugin-dir={api.folder}/plugins")
    api.start("kube-scheduler", "kube-scheduler", *common)
    (api.folder / "Corefile").write_text(COREFILE.format(address=CONTROL_ADDRESS, kubeconfig=api.kubeconfig))
    api.start("coredns", "coredns", f"-conf={api.folder}/Corefile")


def start_bucket(api: ControlPlane) -> None:
    """Serves the bucket `test`."""
    keys = [f"AWS_ACCESS_KEY_ID={BUCKET['accessKeyId']}", f"AWS_SECRET_ACCESS_KEY={BUCKET['secretAccessKey']}"]
    addresses = [f"-ip={CONTROL_ADDRESS}", f"-ip.bind={CONTROL_ADDRESS}"]
    unused = ["-admin.ui=false", "-webdav=false", "-s3.port.iceberg=0", "-master.telemetry=false"]
    # SeaweedFS always puts its sockets into /tmp, so it gets its own. The program is opened first, because it may be there too.
    script = 'exec 3<"$(command -v weed)" && mount --types=tmpfs tmpfs /tmp && mkdir /var/lib/weed && TMPDIR=/tmp exec /dev/fd/3 "$@"'
    api.start("weed", "env", *keys, "unshare", "--mount", "sh", "-c", script, "sh", "mini", "-dir=/var/lib/weed", *addresses, *unused)

    def is_ready() -> bool:
        api.assert_running()
        return "running and ready" in (api.folder / "weed.log").read_text()

    wait_until("SeaweedFS is ready", is_ready)
    command = ["weed", "shell", f"-master={CONTROL_ADDRESS}:9333"]
    shell = subprocess.run(command, input=b"s3.bucket.create -name test\n", capture_output=True)
    assert b"created bucket test" in shell.stdout, shell


def keep_pod_logs(folder: Path) -> None:
    """Links the log of each container into `pods`, because the kubelet deletes it with its pod."""
    (folder / "pods").mkdir()
    while True:
        with suppress(FileNotFoundError):
            for log in folder.glob("machine-*/var/log/pods/*/*/*.log"):
                with suppress(FileExistsError):
                    (folder / "pods" / "_".join(log.parts[-3:])).hardlink_to(log)
        time.sleep(1)


@contextmanager
def cluster(folder: Path, archives: list[Path]) -> Iterator[ControlPlane]:
    """Starts a cluster whose machines have the images in these archives."""
    assert_isolated()
    create_network()
    # This gives pods the zone of their machine, which is the default from Kubernetes 1.35 on.
    with control_plane(folder, "--feature-gates=PodTopologyLabelsAdmission=true", address=CONTROL_ADDRESS) as api:
        start_controllers(api)
        api.apply(STORAGE_CLASS)
        for number in NUMBERS:
            start_machine(api, number, archives)
        start_bucket(api)
        threading.Thread(target=keep_pod_logs, args=[folder], daemon=True).start()

        def machines_take_pods() -> bool:
            api.assert_running()
            return [node["spec"].get("taints") for node in api.get("/api/v1/nodes")["items"]] == [None] * len(NUMBERS)

        wait_until("all machines take pods", machines_take_pods)
        yield api
