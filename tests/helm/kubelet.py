"""Stands in for the kubelet, the container runtime and DNS.

Each pod has a new address, a network namespace, and a root directory with what packaging/Containerfile puts there. It runs as
user 65532, who can write only to its claims. Limits on resources are not applied.
"""

import base64
import contextlib
import itertools
import os
import re
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.request
from datetime import datetime, timezone
from pathlib import Path

from control_plane import NAMESPACE, ControlPlane, Json, run

USER = 65532
# Every other image has the same binaries.
MISSING_IMAGE = "quorate:missing"
TICK_SECONDS = 0.5
# Arguments: the root directory, the host name, the claim's directory and its mount point or two empty strings, the command.
ENTER = f"""root=$1; hostname "$2"; mount -t proc proc "$root/proc"; [ -z "$3" ] || mount --bind "$3" "$root$4"; shift 4
exec chroot --userspec={USER}:{USER} "$root" "$@" """


class Kubelet:
    def __init__(self, api: ControlPlane, binaries: Path) -> None:
        self.api, self.folder, self.image = api, api.folder, api.folder / "image"
        self.pods: dict[str, Pod] = {}
        self.hosts = ""
        self.slices: list[Json] = []
        self.numbers = itertools.count(1)
        (self.image / "proc").mkdir(parents=True)
        (self.folder / "logs").mkdir()
        for binary in ["replica", "kvctl"]:
            shutil.copy(binaries / binary, self.image)
            run("cp", "--parents", "--dereference", *re.findall(r"/\S+", run("ldd", binaries / binary)), self.image)
        # For `ip netns`.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        while True:
            bound = {one["metadata"]["uid"]: one for one in self.api.call("GET", "pods")["items"] if one["spec"].get("nodeName")}
            known = {uid: self.pods.get(uid) or Pod(self, one) for uid, one in bound.items()}
            for uid, pod in (self.pods | known).items():
                pod.is_deleted = uid not in bound or "deletionTimestamp" in bound[uid]["metadata"]
            self.pods = known
            self.slices = self.api.get("discovery.k8s.io", "endpointslices")["items"]
            self.hosts = "".join(
                f"{one['addresses'][0]} {one['hostname']}.{service}.{NAMESPACE}.svc.cluster.local\n"
                for service, one, _ in self.endpoints()
                if "hostname" in one
            )
            time.sleep(TICK_SECONDS)

    def endpoints(self) -> list[tuple[str, Json, dict[str, int]]]:
        """The ready endpoints, each with its service and ports."""
        return [
            (
                part["metadata"]["labels"]["kubernetes.io/service-name"],
                one,
                {port["name"]: port["port"] for port in part["ports"]},
            )
            for part in self.slices
            for one in part["endpoints"] or []
            if one["conditions"]["ready"]
        ]

    def pod(self, name: str) -> "Pod":
        return next(pod for pod in self.pods.values() if pod.name == name)

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.api.call("GET", f"secrets/{name}")["data"].items()}


class Pod:
    """A pod with one container."""

    def __init__(self, kubelet: Kubelet, pod: Json) -> None:
        number = next(kubelet.numbers)
        self.kubelet, self.metadata, self.spec = kubelet, pod["metadata"], pod["spec"]
        (self.container,) = self.spec["containers"]
        self.name, self.network = self.metadata["name"], f"pod{number}"
        self.address = f"10.77.{1 + number // 250}.{1 + number % 250}"
        self.root, self.log = kubelet.folder / self.network, kubelet.folder / f"logs/{number}-{self.name}.log"
        self.is_deleted, self.is_ready, self.restarts = False, False, 0
        self.process: subprocess.Popen[bytes] | None = None
        self.claim, self.files, self.hosts = ["", ""], {}, None
        threading.Thread(target=self.live, daemon=True).start()

    def live(self) -> None:
        run("cp", "-al", self.kubelet.image, self.root)
        (self.root / "etc").mkdir()
        run(
            "sh",
            "-ec",
            """ip netns add $0; ip link add $0 up master pods type veth peer name eth0 netns $0
            ip -n $0 addr add $1/16 dev eth0; ip -n $0 link set eth0 up; ip -n $0 link set lo up""",
            self.network,
            self.address,
        )
        while not self.is_deleted and not (self.container["image"] != MISSING_IMAGE and self.mount()):
            time.sleep(TICK_SECONDS)
        code = 1
        while not self.is_deleted:
            code = self.run_container()
            if self.spec["restartPolicy"] == "Never" or self.is_deleted:
                break
            self.restarts += 1
            self.report("Running", {"waiting": {"reason": "CrashLoopBackOff"}})
            time.sleep(2)
        self.report("Failed" if code else "Succeeded", {"terminated": {"exitCode": code}})
        run("ip", "netns", "delete", self.network)
        while not self.is_deleted:
            time.sleep(TICK_SECONDS)
        self.call("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})
        shutil.rmtree(self.root)

    def run_container(self) -> int:
        command = self.container.get("command", ["/replica"]) + self.container["args"]
        with open(self.log, "a") as log:
            self.process = process = self.start(command, log.fileno())
        self.report("Running", {"running": {}})
        failures = {"readinessProbe": 0, "livenessProbe": 0}
        for tick in itertools.count():
            if self.is_deleted or process.poll() is not None:
                break
            self.publish_hosts()
            if tick % 10 == 9:
                self.mount()
            for kind, probe in [(kind, self.container[kind]) for kind in failures if kind in self.container]:
                if tick * TICK_SECONDS % probe["periodSeconds"] == 0:
                    failures[kind] = 0 if self.passes(probe) else failures[kind] + 1
                    has_failed = failures[kind] >= probe["failureThreshold"]
                    if kind == "livenessProbe" and has_failed:
                        process.kill()
                    if kind == "readinessProbe" and (has_failed if self.is_ready else not failures[kind]):
                        self.report("Running", {"running": {}}, is_ready=not self.is_ready)
            time.sleep(TICK_SECONDS)
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(self.spec["terminationGracePeriodSeconds"])
        process.kill()
        code = process.wait()
        return code if code >= 0 else 128 - code

    def start(self, command: list[str], output: int) -> "subprocess.Popen[bytes]":
        env = {"PATH": os.environ["PATH"]}
        for source in self.container.get("envFrom", []):
            env |= self.kubelet.secret(source["secretRef"]["name"])
        fields = {f"metadata.labels['{key}']": value for key, value in self.metadata["labels"].items()}
        fields["metadata.name"] = self.name
        for one in self.container["env"]:
            env[one["name"]] = one["value"] if "value" in one else fields.get(one["valueFrom"]["fieldRef"]["fieldPath"], "")
        command = [re.sub(r"\$\((\w+)\)", lambda name: env[name[1]], word) for word in command]
        enter = ["ip", "netns", "exec", self.network, "unshare", "--mount", "--uts", "sh", "-ec", ENTER, "sh"]
        return subprocess.Popen([*enter, self.root, self.name, *self.claim, *command], env=env, stdout=output, stderr=output)

    def execute(self, *command: str) -> tuple[int, str]:
        """As `kubectl exec`."""
        process = self.start(list(command), subprocess.PIPE)
        out, err = process.communicate()
        return process.returncode, (out + err if process.returncode else out).decode()

    def passes(self, probe: Json) -> bool:
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == probe["httpGet"]["port"])
        try:
            with urllib.request.urlopen(
                f"http://{self.address}:{port}{probe['httpGet']['path']}", timeout=probe["timeoutSeconds"]
            ):
                return True
        except OSError:
            return False

    def publish_hosts(self) -> None:
        if self.hosts != self.kubelet.hosts:
            self.hosts = self.kubelet.hosts
            (self.root / "etc/hosts.new").write_text(self.hosts)
            (self.root / "etc/hosts.new").rename(self.root / "etc/hosts")

    def mount(self) -> bool:
        """Prepares or updates the volumes. Returns false if a Secret or one of its keys is missing."""
        self.publish_hosts()
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            volume, at = volumes[mount["name"]], self.root / mount["mountPath"].lstrip("/")
            at.mkdir(parents=True, exist_ok=True)
            try:
                if "projected" in volume:
                    self.project(volume["projected"], at)
                elif "emptyDir" in volume:
                    at.chmod(0o1777)
                elif not self.claim[0]:
                    claim = self.kubelet.api.call("GET", f"persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")
                    folder = self.kubelet.folder / "volumes" / claim["spec"]["volumeName"]
                    folder.mkdir(parents=True, exist_ok=True)
                    os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
                    folder.chmod(0o2775)
                    self.claim = [str(folder), mount["mountPath"]]
            except (urllib.error.HTTPError, KeyError):
                return False
        return True

    def project(self, volume: Json, at: Path) -> None:
        """Replaces all files at once, through the link `..data`, as the kubelet does."""
        files: dict[str, str] = {}
        for source in volume["sources"]:
            ((kind, named),) = source.items()
            name = named["name"]
            data = self.kubelet.secret(name) if kind == "secret" else self.kubelet.api.call("GET", f"configmaps/{name}")["data"]
            files |= {item["path"]: data[item["key"]] for item in named["items"]} if "items" in named else data
        if files == self.files:
            return
        self.files, version = files, at / f"..{time.time_ns()}"
        version.mkdir()
        for name, text in files.items():
            (version / name).write_text(text)
            os.chown(version / name, 0, self.spec["securityContext"]["fsGroup"])
            (version / name).chmod(volume["defaultMode"])
            if not (at / name).is_symlink():
                (at / name).symlink_to(f"..data/{name}")
        (at / "..new").symlink_to(version.name)
        (at / "..new").rename(at / "..data")

    def report(self, phase: str, state: Json, is_ready: bool = False) -> None:
        now = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
        container = {"name": self.container["name"], "ready": is_ready, "restartCount": self.restarts, "state": state}
        self.call(
            "PATCH",
            "/status",
            {
                "metadata": {"uid": self.metadata["uid"]},
                "status": {
                    "phase": phase,
                    "podIP": self.address,
                    "podIPs": [{"ip": self.address}],
                    "containerStatuses": [container],
                    "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}],
                },
            },
        )
        self.is_ready = is_ready

    def call(self, method: str, suffix: str, body: Json) -> None:
        try:
            self.kubelet.api.call(method, f"pods/{self.name}{suffix}", body)
        except urllib.error.HTTPError as error:
            # The pod is gone, or another one has its name.
            if error.code not in (404, 409) and not self.is_deleted:
                raise
