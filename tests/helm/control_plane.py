"""A real control plane of Kubernetes: etcd, the API server, the controllers and the scheduler. Its machines exist only as objects."""

import json
import os
import secrets
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

Json = dict[str, Any]
NAMESPACE = "shop"
HOST = "10.77.0.1"
ZONE = "topology.kubernetes.io/zone"
CONTROLLERS = (
    "statefulset,job,cronjob,endpointslice,disruption,garbagecollector,serviceaccount,persistentvolume-binder,pvc-protection"
)
CUSTOM_KINDS = {"cert-manager.io": ["Issuer", "Certificate"], "monitoring.coreos.com": ["PodMonitor", "PrometheusRule"]}


def run(*command: str | Path, stdin: str | None = None) -> str:
    """The output of a command that must succeed."""
    ran = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, f"{command} exited with {ran.returncode}:\n{ran.stdout}{ran.stderr}"
    return ran.stdout


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 600
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.5)


class ControlPlane:
    """Needs a network namespace and a PID namespace of its own. Its processes end with the latter."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.token = folder, secrets.token_hex()
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "addr", "add", f"{HOST}/16", "dev", "pods")
        self.start_api_server()
        common = [f"--kubeconfig={os.environ['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0"]
        self.spawn("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", "--pvclaimbinder-sync-period=1s")
        self.spawn("kube-scheduler", *common)
        self.add_objects()

    def spawn(self, *command: str, env: dict[str, str] | None = None) -> None:
        with open(self.folder / f"{command[0]}.log", "w") as log:
            subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, env=os.environ | (env or {}))

    def start_api_server(self) -> None:
        ca, config = self.folder / "certs/apiserver.crt", self.folder / "kubeconfig"
        (self.folder / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        run("openssl", "genrsa", "-out", self.folder / "accounts.key", "2048")
        self.spawn("etcd", "--data-dir=etcd")
        self.spawn(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--cert-dir=certs",
            f"--advertise-address={HOST}",
            "--token-auth-file=tokens.csv",
            "--service-cluster-ip-range=10.78.0.0/16",
            "--service-account-issuer=test",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            "--disable-admission-plugins=TaintNodesByCondition",
            # On by default from 1.35.
            "--feature-gates=PodTopologyLabelsAdmission=true",
        )
        cluster = {"server": f"https://{HOST}:6443", "certificate-authority": str(ca)}
        config.touch(0o600)
        config.write_text(
            json.dumps(
                {
                    "apiVersion": "v1",
                    "kind": "Config",
                    "current-context": "test",
                    "clusters": [{"name": "test", "cluster": cluster}],
                    "users": [{"name": "test", "user": {"token": self.token}}],
                    "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
                }
            )
        )
        os.environ["KUBECONFIG"] = str(config)
        until("the API server has a certificate", ca.with_suffix(".key").exists)
        self.tls = ssl.create_default_context(cafile=ca)
        until("the API server is ready", self.is_ready)

    def is_ready(self) -> bool:
        try:
            return bool(self.call("GET", "/api/v1/namespaces/default"))
        except OSError:
            return False

    def are_volumes_available(self) -> bool:
        return all(one["status"]["phase"] == "Available" for one in self.call("GET", "/api/v1/persistentvolumes")["items"])

    def add_objects(self) -> None:
        """Six machines in three zones, with volumes that can't leave their zone."""
        restricted = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": restricted}})
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        self.call(
            "POST",
            "/apis/storage.k8s.io/v1/storageclasses",
            {
                "metadata": {"name": "zonal", "annotations": default},
                "provisioner": "kubernetes.io/no-provisioner",
                "volumeBindingMode": "WaitForFirstConsumer",
            },
        )
        for machine in ["a1", "a2", "b1", "b2", "c1", "c2"]:
            self.call(
                "POST",
                "/api/v1/nodes",
                {
                    "metadata": {"name": machine, "labels": {ZONE: machine[0], "kubernetes.io/hostname": machine}},
                    "status": {"capacity": {"cpu": "64", "memory": "256Gi", "pods": "100"}},
                },
            )
            in_zone = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [machine[0]]}]}
            for name in [f"{machine}-{number}" for number in range(5)]:
                self.call(
                    "POST",
                    "/api/v1/persistentvolumes",
                    {
                        "metadata": {"name": name},
                        "spec": {
                            "storageClassName": "zonal",
                            "capacity": {"storage": "10Gi"},
                            "accessModes": ["ReadWriteOnce"],
                            "local": {"path": f"/{name}"},
                            "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}},
                        },
                    },
                )
        # Until then the scheduler would avoid the zones whose volumes were created last.
        until("all volumes are available", self.are_volumes_available)
        anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        for group, kind in [(group, kind) for group, kinds in CUSTOM_KINDS.items() for kind in kinds]:
            plural = f"{kind.lower()}s"
            self.call(
                "POST",
                "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
                {
                    "metadata": {"name": f"{plural}.{group}"},
                    "spec": {
                        "group": group,
                        "scope": "Namespaced",
                        "names": {"kind": kind, "plural": plural},
                        "versions": [{"name": "v1", "served": True, "storage": True, "schema": anything}],
                    },
                },
            )

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """A path without a slash at its start is one of the core API in the namespace."""
        path = path if path.startswith("/") else f"/api/v1/namespaces/{NAMESPACE}/{path}"
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(f"https://{HOST}:6443{path}", data, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=120) as response:
            return json.load(response)

    def get(self, group: str, path: str) -> Json:
        return self.call("GET", f"/apis/{group}/v1/namespaces/{NAMESPACE}/{path}")
