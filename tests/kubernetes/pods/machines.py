"""Starts machines. Each has a network namespace on the cluster's bridge, a container runtime, a kubelet and local volumes."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from control_plane import SERVICE_NETWORK, ControlPlane, Object
from images import SANDBOX

HERE = Path(__file__).parent
# The control plane, the DNS server, the bucket and the tests have this address on the bridge.
CONTROL_ADDRESS = "10.0.0.1"
POD_NETWORK = "10.244.0.0/16"
NUMBERS = [1, 2, 3]
VOLUMES_PER_MACHINE = 6

CONTAINERD_CONFIG = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{sandbox}"
# Lowering the score needs CAP_SYS_RESOURCE, which root lacks in many containers.
restrict_oom_score_adj = true
# Loading a profile would change the host.
disable_apparmor = true
cni = {{bin_dir = "{plugins}", conf_dir = "{folder}/cni"}}
"""


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def address_of(number: int) -> str:
    return f"10.0.0.1{number}"


def pods_of(number: int) -> str:
    return f"10.244.{number}.0/24"


def create_network() -> None:
    """Connects the machines. Nothing has a default route, and the tests reach Services through the first machine."""
    ip("link add cluster type bridge")
    ip(f"address add {CONTROL_ADDRESS}/24 dev cluster")
    ip("link set cluster up")
    for number in NUMBERS:
        name = f"machine-{number}"
        ip(f"netns add {name}")
        ip(f"link add {name} master cluster up type veth peer name eth0 netns {name}")
        ip(f"route add {pods_of(number)} via {address_of(number)}")
        ip(f"-netns {name} address add {address_of(number)}/24 dev eth0")
        ip(f"-netns {name} link set eth0 up")
        for other in NUMBERS:
            # As in most real networks, nothing responds at the address of a pod that is gone.
            route = f"blackhole {pods_of(other)}" if other == number else f"{pods_of(other)} via {address_of(other)}"
            ip(f"-netns {name} route add {route}")
    ip(f"route add {SERVICE_NETWORK} via {address_of(NUMBERS[0])}")


def kubelet_config(api: ControlPlane, folder: Path, number: int) -> Object:
    certificate, key = api.authority.issue(folder.name, f"IP:{address_of(number)}")
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "tlsCertFile": str(certificate),
        "tlsPrivateKeyFile": str(key),
        "clusterDNS": [CONTROL_ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "volumePluginDir": str(folder / "plugins"),
        "cgroupDriver": "cgroupfs",
        "protectKernelDefaults": True,
        "failSwapOn": False,
        "oomScoreAdj": 0,
        "maxOpenFiles": 20000,
        # The disk is the host's, and an image that was collected could not be pulled again.
        "evictionHard": {"nodefs.available": "100Mi"},
        "imageGCHighThresholdPercent": 100,
    }


def volume(machine: str, folder: Path) -> Object:
    folder.mkdir()
    on_machine = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]}
    spec = {
        "storageClassName": "local",
        "capacity": {"storage": "50Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_machine]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{machine}-{folder.name}"}, "spec": spec}


def start_machine(api: ControlPlane, number: int, archives: list[Path]) -> None:
    name = f"machine-{number}"
    folder = api.folder / name
    (folder / "cni").mkdir(parents=True)
    addresses = {"type": "host-local", "subnet": pods_of(number), "routes": [{"dst": "0.0.0.0/0"}]}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}
    (folder / "cni/pods.conflist").write_text(json.dumps(network))
    plugins = Path(str(shutil.which("ptp"))).resolve().parent
    (folder / "containerd.toml").write_text(CONTAINERD_CONFIG.format(sandbox=SANDBOX, plugins=plugins, folder=folder))
    (folder / "kubelet.json").write_text(json.dumps(kubelet_config(api, folder, number)))
    api.apply(*(volume(name, folder / f"volume-{at}") for at in range(VOLUMES_PER_MACHINE)))

    variables = [f"KUBECONFIG={api.kubeconfig}", f"ADDRESS={address_of(number)}", f"POD_NETWORK={POD_NETWORK}", f"PYTHON={sys.executable}"]
    isolated = ["nsenter", f"--net=/run/netns/{name}", HERE / "isolate.sh", folder]
    api.start(name, "env", *variables, *isolated, HERE / "machine.sh", folder, *archives)
