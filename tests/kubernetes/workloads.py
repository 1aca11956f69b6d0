"""Builds the objects that kubelets and controllers would create, for an API server that has neither."""

from control_plane import ControlPlane, Object, path_of


def core(kind: str, namespace: str, name: str, labels: Object | None = None, version: str = "v1", **fields: object) -> Object:
    metadata = {"name": name, "labels": labels or {}} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def apply_with_status(api: ControlPlane, item: Object, **status: object) -> None:
    api.apply(item)
    api.call("PATCH", f"{path_of(item)}/status", {"status": status}, "application/merge-patch+json")


def add_node(api: ControlPlane, name: str, address: str, port: int = 10250) -> None:
    addresses, endpoints = [{"type": "InternalIP", "address": address}], {"kubeletEndpoint": {"Port": port}}
    apply_with_status(api, core("Node", "", name, {"tier": "front"}), addresses=addresses, daemonEndpoints=endpoints)


def add_pod(api: ControlPlane, namespace: str, name: str, labels: Object, address: str, ports: dict[str, int], phase: str = "Running") -> None:
    """The API server must run without the admission plugin `ServiceAccount`."""
    container = {"name": "main", "image": "none", "ports": [{"name": name, "containerPort": port} for name, port in ports.items()]}
    spec = {"nodeName": "first", "containers": [container, {"name": "sidecar", "image": "none"}]}
    apply_with_status(api, core("Pod", namespace, name, labels, spec=spec), podIP=address, phase=phase)


def add_service(api: ControlPlane, namespace: str, name: str, labels: Object, ports: dict[str, int], backends: dict[str, str], kind: str = "Pod") -> None:
    """Adds a Service with its Endpoints and EndpointSlice. `backends` has the addresses of its pods or nodes by name."""
    listed = [{"name": name, "port": port} for name, port in ports.items()]
    targets = {address: {"kind": kind, "name": name, "namespace": namespace if kind == "Pod" else ""} for name, address in backends.items()}
    addresses = [{"ip": address, "targetRef": target} for address, target in targets.items()]
    endpoints = [{"addresses": [address], "targetRef": target} for address, target in targets.items()]
    of_slice = {**labels, "kubernetes.io/service-name": name}
    api.apply(
        core("Service", namespace, name, labels, spec={"ports": listed}),
        core("Endpoints", namespace, name, labels, subsets=[{"addresses": addresses, "ports": listed}]),
        core("EndpointSlice", namespace, name, of_slice, "discovery.k8s.io/v1", addressType="IPv4", endpoints=endpoints, ports=listed),
    )
