#!/usr/bin/env python3
"""Renders the chart without Kubernetes: tests/helm/values.py BINARIES [--all].

It needs helm, and `replica` in the directory BINARIES. With --all, it also tries the limits and wrong types of every setting.
"""

import base64
import json
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

CHART = Path(__file__).resolve().parents[2] / "packaging/helm/quorate"

PLAUSIBLE = """
replicas: 4
tls: {hosts: ["*.kv.example.org", kv.example.org]}
config:
  limits: {requests_max: 1000000, request_deadline: 1m 30s, connections_max: "100", value_bytes_max: 8 MiB}
  log: {filter: off, format: JSON}
  resp: {keyspace: 7, cluster: 1, databases: "jobs, pages"}
keyspaces:
  default: {read_repair: off, copies: {default: 3}, home: default}
  "7": {n: 2, read: 1, write: local-quorum, memory_compression: off}
  jobs: {serial: yes, copies: default=2}
  pages: {cache_bytes_max: 64KiB, sloppy: "no", copies: {}}
"""

# Each with a part of its error.
REFUSED = {
    "config: {limit: {requests_max: 1}}": "config.limit is no section",
    "config: {limits: {request_max: 1}}": "request_max is unknown",
    "config: {limits: {memory_bytes_max: 1Gi}}": "must be a size",
    "config: {limits: {request_deadline: 10m1ms}}": 'from "1ms" to "10m"',
    "config: {wal: {segment_bytes: 2MiB}}": "hold two records",
    "config: {tls: {mode: off}}": "must be `required`",
    "config: {tls: {client_ca: clients.crt}}": "a file of tls.existingSecret",
    "config: {audit: {file: audit.log}}": "where a pod can write",
    "config: {log: {filter: verbose}}": "must be a level",
    "config: {resp: {keyspace: jobs}}": "one of `keyspaces`",
    "keyspaces: {a: {name: b}}": "name is unknown",
    "keyspaces: {a: {n: 5}}": "at most 3",
    "keyspaces: {a: {n: 2, write: three}}": "more replicas than n",
    "keyspaces: {a: {copies: {eu: 3}}}": "data centre `default`",
    "keyspaces: {a: {keys_max: 5, cache_bytes_max: 1GiB}}": "can't have bytes_max or keys_max",
    "keyspaces: {a: {serial: true, cache_bytes_max: 1GiB}}": "can't be a cache",
    "keyspaces: {a: {serial: true, default_ttl: 1h}}": "can't have a default_ttl",
    "keyspaces: {a: {serial: true, evict: all}}": "evict needs",
    "auth: {users: {a: {read: [shop-*]}}}": "shop-*",
    "tls: {hosts: ['kv:7379']}": "kv:7379",
    "networkPolicy: {clients: [{app: shop}]}": "app",
    "{sentinel: {enabled: true}, config: {resp: {cluster: true}}}": "excludes config.resp.cluster",
    "{sentinel: {enabled: true}, image: {tag: 0.4.0}}": "release 0.5 or later",
}


def helm(values: str, *flags: str, chart: Path = CHART) -> "subprocess.CompletedProcess[str]":
    # With cert-manager, Helm spends no time on keys.
    command = ["helm", "template", "db", chart, "--values=-", "--set=tls.source=cert-manager", *flags]
    return subprocess.run(command, input=values, capture_output=True, text=True, check=False)


def render(values: str, *flags: str, chart: Path = CHART) -> str:
    ran = helm(values, *flags, chart=chart)
    assert ran.returncode == 0, f"{values}: {ran.stderr}"
    return ran.stdout


def configs(rendered: str) -> list[str]:
    return [textwrap.dedent(text) for text in re.findall(r"\.toml: \|\n((?:    .*\n|\n)+)", rendered)]


def problems(folder: Path, config: str, pod: int = 0) -> str:
    """What a node objects to, given the certificates and users in `folder`."""
    (folder / "cluster.toml").write_text(config)
    command = [Path(sys.argv[1]) / "replica", "--check-config", f"--config={folder}/cluster.toml", f"--node=db-quorate-{pod}"]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    return f"exit code {ran.returncode}: {ran.stderr}" if ran.returncode else ""


def write_secrets(folder: Path, rendered: str) -> None:
    files = json.loads(re.search(r"^data: (\{.*)", rendered, re.MULTILINE)[1])
    files["users.toml"] = re.search(r'users\.toml: "(.*)"', rendered)[1]
    for name, text in files.items():
        (folder / name).write_bytes(base64.b64decode(text))


def nodes_accept_plausible_values(folder: Path) -> None:
    rendered = render(PLAUSIBLE, "--set=tls.source=chart,config.server.shards=2")
    write_secrets(folder, rendered)
    found = [problems(folder, config, pod) for pod, config in enumerate(configs(rendered))]
    assert found == [""] * 4, found
    assert 'read_repair = "off"' in rendered and 'localhost,kv.example.org"' in rendered


def nodes_accept_the_sentinel_port(folder: Path) -> None:
    rendered = render("{sentinel: {enabled: true}, config: {resp: {sentinel_names: 'a, b'}}}", "--set=tls.source=chart")
    write_secrets(folder, rendered)
    config = configs(rendered)[0]
    assert (config.count("sentinel_addr"), problems(folder, config)) == (3, "")


def helm_refuses_values_that_would_stop_the_nodes(_: Path) -> None:
    for values, message in REFUSED.items():
        ran = helm(values)
        assert ran.returncode != 0 and message in ran.stderr, f"{values}: {ran.stderr}"


def a_copy_of_the_folder_renders_the_alerts(folder: Path) -> None:
    copy = shutil.copytree(CHART, folder / "copy", symlinks=True)
    rendered = render("monitoring: {rules: true}", chart=copy)
    assert "QuorateNodeDown" in rendered and "QuorateBackupMissing" not in rendered


def options_add_and_remove_what_they_name(_: Path) -> None:
    backup = "--set=backup.enabled=true,backup.to=s3://a/b"
    default = render("", backup)
    added = {
        "monitoring: {rules: true}": "QuorateBackupMissing",
        "service: {appProtocol: tls}": '{name: http, port: 7380, appProtocol: "tls"}',
        "sentinel: {enabled: true}": "{name: sentinel, port: 26379}",
        "networkPolicy: {enabled: true}": 'from: [{"podSelector":{}}]',
        "backup: {serviceAccount: {create: true}}": 'serviceAccountName: "db-quorate-backup"',
        "backup: {ca: {secret: mine}}": "AWS_CA_BUNDLE",
        "backup: {env: {A: b}}": '{name: "A", value: "b"}',
        "image: {tag: 0.4.0}": "path: /health/ready",
    }
    removed = {
        "openshift: true": '"fsGroup"',
        "auth: {appUser: false, users: {shop: {read: [default]}}}": "app.secret",
        "scaleHook: {currentReplicas: 3}": "pre-upgrade",
        "backup: {skipDown: false}": "--skip-down",
        "image: {tag: 0.4.0}": "--skip-down",
    }
    for values, text in added.items():
        assert text not in default and text in render(values, backup), values
    for values, text in removed.items():
        assert text in default and text not in render(values, backup), values
    assert "pre-upgrade" in render("scaleHook: {currentReplicas: 4}")


def the_reused_values_of_release_0_4_get_the_new_defaults(_: Path) -> None:
    new = ["auth.appUser", "service.appProtocol", "networkPolicy", "sentinel", "openshift", "scaleHook.currentReplicas"]
    new += [f"backup.{key}" for key in ["env", "serviceAccount", "ca", "skipDown"]]
    rendered = render("backup: {enabled: true, to: s3://a/b}", *(f"--set={key}=null" for key in new))
    assert all(text in rendered for text in ["app.secret", "--skip-down", "pre-upgrade", "/health/serving"])


def candidates() -> list[tuple[str, dict[str, object]]]:
    """Tables with one setting at or beyond its limits or with a wrong value, and keyspaces with pairs of settings."""
    found, section = [], ""
    for line in (CHART / "settings.yaml").read_text().splitlines()[1:]:
        if not line.startswith(" "):
            section = line.rstrip(":")
            continue
        key, values = line.split('"')[1], [True, 2, "", "other"]
        if limits := re.search(r"range: (\[.*?\])", line):
            low, high = json.loads(limits[1])
            values = [low, high, re.sub(r"\d+", lambda number: str(int(number[0]) + 1), str(high))]
        # A check of the configuration neither listens nor opens these files.
        if section != "auth" and key not in ["listen_host", "password_file", "file"]:
            found += [(section, {key: value}) for value in values]
    kinds = [{"serial": True}, {"sloppy": True}, {"conflict": "siblings"}, {"cache_bytes_max": "1MiB"}, {"cache_bytes_max": "1KiB"}]
    kinds += [{"n": 1}, {"copies": "default=2"}, {"read": "LINEARIZABLE"}, {"write": 3}, {"home": "default"}]
    return found + [("keyspace", one | other) for at, one in enumerate(kinds) for other in kinds[:at]]


def helm_accepts_exactly_the_settings_that_a_node_does(folder: Path) -> None:
    default = render("", "--set=tls.source=chart")
    write_secrets(folder, default)
    wrong = []
    for section, table in candidates():
        ran = helm(json.dumps({"keyspaces": {"default": table}} if section == "keyspace" else {"config": {section: table}}))
        if ran.returncode == 0:
            if found := problems(folder, configs(ran.stdout)[0]):
                wrong.append(f"only Helm accepts {table}: {found}")
            continue
        header = "[[keyspace]]\n" if section == "keyspace" else f"[{section}]\n"
        config = re.sub(rf"(?m)^({'|'.join(table)}) = .*", "", configs(default)[0])
        config += "" if header in config else header
        lines = "".join(f"{key} = {json.dumps(value)}\n" for key, value in table.items())
        if not problems(folder, config.replace(header, header + lines)):
            wrong.append(f"only Helm refuses {table}: {ran.stderr}")
    assert not wrong, "\n".join(wrong)


CASES = [
    nodes_accept_plausible_values,
    nodes_accept_the_sentinel_port,
    helm_refuses_values_that_would_stop_the_nodes,
    a_copy_of_the_folder_renders_the_alerts,
    options_add_and_remove_what_they_name,
    the_reused_values_of_release_0_4_get_the_new_defaults,
]

if len(sys.argv) < 2:
    sys.exit(__doc__)
for case in CASES + ([helm_accepts_exactly_the_settings_that_a_node_does] if "--all" in sys.argv else []):
    with tempfile.TemporaryDirectory() as temporary:
        case(Path(temporary))
    print(f"ok  {case.__name__}", flush=True)
