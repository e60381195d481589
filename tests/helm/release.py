"""An installed release of the chart, and a Redis client that writes to it all the time."""

import json
import random
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

from control_plane import NAMESPACE, Json, run, until
from kubelet import Kubelet, Pod

CHART = Path(__file__).resolve().parents[2] / "packaging/helm/quorate"


def refusal(*command: str | Path) -> str:
    """The errors of a command that must fail."""
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ran.returncode != 0, f"{command} has succeeded"
    return ran.stdout + ran.stderr


class Release:
    def __init__(self, kubelet: Kubelet, release: str) -> None:
        self.kubelet, self.api, self.release, self.name = kubelet, kubelet.api, release, f"{release}-quorate"
        self.chart, self.tls_secret, self.users_secret = CHART, f"{self.name}-tls", f"{self.name}-users"
        self.values: Json = {"replicas": 3}

    def upgrade_command(self, **values: object) -> list[str | Path]:
        # As a file, from which Helm reads numbers as floats.
        file = self.api.folder / f"{self.release}.json"
        file.write_text(json.dumps(self.values | values))
        return ["helm", "upgrade", "--install", self.release, self.chart, "--values", file, "--timeout=10m"]

    def upgrade(self, **values: object) -> None:
        self.values |= values
        run(*self.upgrade_command(), "--wait")
        self.await_health()

    def await_health(self) -> None:
        """Waits until exactly the pods are the members, and all are up to date and have their copies."""
        count = self.values["replicas"]

        def is_rolled_out() -> bool:
            state = self.api.get("apps", f"statefulsets/{self.name}")
            counts = [state["status"].get(key) for key in ["replicas", "readyReplicas", "updatedReplicas"]]
            is_known = state["status"]["observedGeneration"] == state["metadata"]["generation"]
            return (
                is_known
                and counts == [count] * 3
                and [pod.is_ready and not pod.is_deleted for pod in self.pods()] == [True] * count
            )

        until("all pods are ready", is_rolled_out)
        until("all members have the zones of their pods", lambda: self.members("zone") == self.zones())
        self.kvctl("topology", "wait", "--timeout=10m")
        until("the cluster is healthy", lambda: self.pod(0).execute("/kvctl", "status", "--exit-code")[0] == 0)

    def pods(self) -> list[Pod]:
        return [pod for pod in self.kubelet.pods.values() if pod.spec.get("subdomain") == f"{self.name}-nodes"]

    def pod(self, number: int) -> Pod:
        return self.kubelet.pod(f"{self.name}-{number}")

    def processes(self) -> set[int]:
        return {pod.process.pid for pod in self.pods() if pod.process and pod.process.poll() is None}

    def zones(self) -> dict[str, str]:
        return {pod.name: pod.spec["nodeName"][0] for pod in self.pods()}

    def kvctl(self, *words: str) -> str:
        code, output = self.pod(0).execute("/kvctl", *words, *([] if "--timeout=10m" in words else ["--timeout=1m"]))
        assert code == 0, f"kvctl {words} exited with {code}:\n{output}"
        return output

    def members(self, field: str) -> Json:
        return {member["node"]: member[field] for member in json.loads(self.kvctl("topology", "-o", "json"))["members"]}

    def job_log(self, job: str) -> str:
        logs = (self.api.folder / "logs").glob(f"*-{job}-*.log")
        return max(logs, key=lambda log: int(log.name.split("-")[0])).read_text()

    def login(self, user: str = "app") -> "Login":
        ca, users = self.kubelet.secret(self.tls_secret)["ca.crt"], self.kubelet.secret(self.users_secret)
        return Login(self, ca, ["AUTH", user, users[f"{user}.secret"].strip()])


class Login:
    """What an application is given once: the name of the Service, the CA and a secret."""

    def __init__(self, release: Release, ca: str, auth: list[str]) -> None:
        self.release, self.auth, self.tls = release, auth, ssl.create_default_context(cadata=ca)
        self.host = f"{release.name}.{NAMESPACE}.svc"

    def send(self, commands: list[list[str]]) -> list[str]:
        """The replies of a ready pod, on a new connection. A missing value is the empty string."""
        endpoints = self.release.kubelet.endpoints()
        ready = [(one["addresses"][0], ports["redis"]) for service, one, ports in endpoints if service == self.release.name]
        if not ready:
            raise ConnectionError("no pod is ready")
        with self.tls.wrap_socket(socket.create_connection(random.choice(ready), 30), server_hostname=self.host) as stream:
            lines = [
                line for words in [self.auth, *commands] for line in [f"*{len(words)}", *(f"${len(w)}\r\n{w}" for w in words)]
            ]
            stream.sendall(("\r\n".join(lines) + "\r\n").encode())
            reader, replies = stream.makefile(), []
            for _ in range(1 + len(commands)):
                if not (line := reader.readline().strip()):
                    raise ConnectionError("the node has closed the connection")
                replies.append("" if line == "$-1" else reader.readline().strip() if line[0] == "$" else line)
            return replies[1:]


class Load:
    """Writes new keys, without retries, and remembers which were acknowledged."""

    def __init__(self, login: Login) -> None:
        self.login, self.failed = login, 0
        self.acknowledged: list[str] = []
        threading.Thread(target=self.write, daemon=True).start()

    def write(self) -> None:
        while True:
            keys = [f"key:{len(self.acknowledged) + self.failed + number}" for number in range(10)]
            try:
                replies = self.login.send([["SET", key, key * 10] for key in keys])
            except OSError as error:
                replies = [str(error)] * len(keys)
            self.acknowledged += [key for key, reply in zip(keys, replies) if reply == "+OK"]
            self.failed += len(keys) - replies.count("+OK")
            time.sleep(0.1)

    def check(self) -> None:
        """Writes succeed, and each acknowledged one is there."""
        before = len(self.acknowledged)
        until("a write succeeds", lambda: len(self.acknowledged) > before)
        assert_present(self.login, list(self.acknowledged))


def assert_present(login: Login, keys: list[str]) -> None:
    for part in [keys[at : at + 500] for at in range(0, len(keys), 500)]:
        replies: list[str] = []

        def is_answered(part: list[str] = part, replies: list[str] = replies) -> bool:
            try:
                replies[:] = login.send([["GET", key] for key in part])
            except OSError:
                return False
            return not any(reply.startswith("-") for reply in replies)

        until("all reads are answered", is_answered)
        lost = [key for key, reply in zip(part, replies) if reply != key * 10]
        assert not lost, f"acknowledged writes are lost: {lost}"
