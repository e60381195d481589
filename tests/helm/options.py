"""The values of the chart: their schema, monitoring, backups and certificates from elsewhere."""

import json
import re
import secrets
import time
import urllib.parse
import urllib.request

from control_plane import HOST, Json, run, until
from release import CHART, Release, assert_present, refusal

WRONG_VALUES = {
    "replicas=2": "replicas",
    "replicaCount=5": "replicaCount",
    "persistence.size=ten": "size",
    "config.cluster.name=other": "cluster",
    "auth.users.admin.observe=true": "admin",
    "auth.users.app.writes[0]=default": "writes",
    "tls.source=secret": "set tls.existingSecret",
    "tls.existingSecret=mine": "needs tls.source=secret",
    "backup.enabled=true": "either backup.to or backup.existingClaim",
    "backup.to=/backup": "backup",
}


def the_chart_is_valid_and_refuses_wrong_values(db: Release) -> None:
    everything = "tls.source=cert-manager,monitoring.rules=true,monitoring.podMonitor=true,backup.enabled=true,backup.to=s3://a/b"
    everything += ",networkPolicy.enabled=true,networkPolicy.nativeClients[0].ipBlock.cidr=10.0.0.0/8,service.appProtocol=tls"
    everything += ",openshift=true,backup.serviceAccount.create=true,backup.serviceAccount.annotations.a=b,backup.ca.secret=a"
    run("helm", "lint", "--strict", CHART)
    run("helm", "lint", "--strict", CHART, "--set", everything)
    run("helm", "package", CHART, "--destination", db.api.folder)
    (package,) = db.api.folder.glob("quorate-*.tgz")
    version = run(db.kubelet.image / "replica", "--version").split()[1]
    assert f"appVersion: {version}\n" in run("helm", "show", "chart", package)
    placed = "nodeSelector.disk=ssd,tolerations[0].operator=Exists,podLabels.a=b,image.pullSecrets[0]=a,monitoring.labels.a=b"
    longest = run("helm", "template", "x" * 37, package, "--set", f"{everything},{placed},replicas=64,service.type=LoadBalancer")
    run("kubectl", "apply", "--dry-run=server", "--warnings-as-errors", "--filename=-", stdin=longest)
    assert "at most 45" in refusal("helm", "template", "x" * 38, CHART)
    for value, message in WRONG_VALUES.items():
        assert message in refusal("helm", "template", CHART, "--set", value), value
    values = "keyspaces: {carts: {n: 2}}\nauth: {users: {app: null}}"
    rendered = run("helm", "template", CHART, "--values=-", stdin=values)
    assert re.search(r'name = "carts"\s+n = 2\n', rendered) and "app.secret" not in rendered


def start_prometheus(db: Release) -> None:
    """Stands in for the Prometheus Operator. Two further targets are down: one of this release, and one of another."""
    spec = db.api.get("monitoring.coreos.com", f"podmonitors/{db.name}")["spec"]
    (endpoint,), at = spec["podMetricsEndpoints"], db.api.folder

    def value(named: Json) -> str:
        return db.kubelet.secret(named["name"])[named["key"]]

    pods = [pod for pod in db.kubelet.pods.values() if spec["selector"]["matchLabels"].items() <= pod.metadata["labels"].items()]
    port = next(port["containerPort"] for port in pods[0].container["ports"] if port["name"] == endpoint["port"])
    targets = {pod.name: f"{pod.address}:{port}" for pod in pods} | {"down": f"{HOST}:1"}
    spelled = {"targetLabel": "target_label", "sourceLabels": "source_labels"}
    own = {
        "job_name": "own",
        "scheme": endpoint["scheme"],
        "metrics_path": endpoint["path"],
        "tls_config": {"ca_file": "scrape.crt", "server_name": endpoint["tlsConfig"]["serverName"]},
        "basic_auth": {key: value(named) for key, named in endpoint["basicAuth"].items()},
        "static_configs": [{"targets": [to], "labels": {"__meta_kubernetes_pod_name": name}} for name, to in targets.items()],
        "relabel_configs": [{spelled.get(key, key): text for key, text in rule.items()} for rule in endpoint["relabelings"]],
    }
    other = {"job_name": "quorate", "static_configs": [{"targets": [f"{HOST}:2"], "labels": {"quorate_cluster": "other"}}]}
    often = {"scrape_interval": "5s", "evaluation_interval": "5s"}
    (at / "scrape.crt").write_text(value(endpoint["tlsConfig"]["ca"]["secret"]))
    (at / "rules.yml").write_text(json.dumps(db.api.get("monitoring.coreos.com", f"prometheusrules/{db.name}")["spec"]))
    (at / "prometheus.yml").write_text(json.dumps({"global": often, "rule_files": ["rules.yml"], "scrape_configs": [own, other]}))
    db.api.spawn("prometheus", "--web.listen-address=127.0.0.1:9090")


def instances(query: str) -> list[str]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:9090/api/v1/query?query={urllib.parse.quote(query)}") as response:
            return sorted(one["metric"].get("instance", "") for one in json.load(response)["data"]["result"])
    except OSError:
        return []


def prometheus_scrapes_the_pods_and_an_alert_is_only_for_its_own_release(db: Release) -> None:
    db.upgrade(monitoring={"podMonitor": True, "rules": True})
    start_prometheus(db)
    until("all pods are scraped", lambda: instances('up{job="quorate"} == 1') == sorted(db.zones()))
    until("both other targets are down", lambda: len(instances('up{job="quorate"} == 0')) == 2)
    seen = time.time()
    until("the rules ran again", lambda: "down" in instances(f'timestamp(ALERTS{{instance="down"}}) > {seen}'))
    assert instances(f'ALERTS{{instance="{HOST}:2"}}') == []


def issue(db: Release, name: str) -> None:
    """Stands in for cert-manager: makes the Secret of a Certificate as its spec says."""
    spec, at = db.api.get("cert-manager.io", f"certificates/{name}")["spec"], db.api.folder
    issuer = db.api.get("cert-manager.io", f"issuers/{spec['issuerRef']['name']}")["spec"]
    secret, ca = spec["secretName"], issuer.get("ca", spec)["secretName"]
    command = [
        "openssl",
        "req",
        "-x509",
        "-config",
        "/dev/null",
        "-nodes",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
    ]
    command += ["-subj", f"/CN={spec['commonName']}", "-keyout", f"{at}/{secret}.key", "-out", f"{at}/{secret}.crt"]
    if spec.get("isCA"):
        command += ["-addext", "basicConstraints=critical,CA:TRUE", "-addext", "keyUsage=keyCertSign"]
    else:
        names = [f"DNS:{host}" for host in spec["dnsNames"]] + [f"IP:{address}" for address in spec["ipAddresses"]]
        usages = [usage.replace(" auth", "Auth") for usage in spec["usages"] if usage.endswith(" auth")]
        command += ["-CA", f"{at}/{ca}.crt", "-CAkey", f"{at}/{ca}.key"]
        command += ["-addext", f"subjectAltName={','.join(names)}", "-addext", f"extendedKeyUsage={','.join(usages)}"]
    run(*command)
    files = [f"ca.crt={at}/{ca}.crt", f"tls.crt={at}/{secret}.crt", f"tls.key={at}/{secret}.key"]
    run("kubectl", "create", "secret", "generic", secret, *(f"--from-file={file}" for file in files))


def four_pods_start_with_certificates_of_cert_manager_and_existing_users(db: Release) -> None:
    other, at = Release(db.kubelet, "kv"), db.api.folder
    for user, *flags in [["admin", "--read=*", "--write=*", "--operate"], ["monitor", "--observe"]]:
        run(
            db.kubelet.image / "kvctl",
            "user",
            "add",
            user,
            *flags,
            f"--file={at}/users.toml",
            f"--write-secret={at}/{user}.secret",
        )
    run(
        "kubectl",
        "create",
        "secret",
        "generic",
        "mine",
        *(f"--from-file={at}/{file}" for file in ["users.toml", "admin.secret", "monitor.secret"]),
    )
    other.users_secret = "mine"
    other.values = {"replicas": 4, "tls": {"source": "cert-manager"}, "auth": {"existingSecret": "mine"}}
    # Nothing is random, so tools that only render the chart see no change.
    template = ["helm", "template", CHART, "--set", "tls.source=secret,tls.existingSecret=a,auth.existingSecret=b"]
    assert run(*template) == run(*template)
    run(*other.upgrade_command())
    issue(other, f"{other.name}-ca")
    issue(other, other.name)
    other.await_health()
    assert other.login("admin").send([["SET", "a", "b"], ["GET", "a"]]) == ["+OK", "b"]
    run("helm", "uninstall", other.release)
    until("all pods are gone", lambda: not other.pods())


def run_job(db: Release, name: str, args: list[str] | None = None) -> str:
    """Runs the job of the CronJob for backups, with other arguments if they are given. Returns its output."""
    job = json.loads(
        run("kubectl", "create", "job", name, f"--from=cronjob/{db.name}-backup", "--dry-run=client", "--output=json")
    )
    (container,) = job["spec"]["template"]["spec"]["containers"]
    container["args"] = args or container["args"]
    run("kubectl", "create", "--filename=-", stdin=json.dumps(job))
    until("the job ends", lambda: db.api.get("batch", f"jobs/{name}")["status"].get("conditions"))
    assert db.api.get("batch", f"jobs/{name}")["status"].get("succeeded"), db.job_log(name)
    return db.job_log(name)


def backups_go_to_a_claim_and_on_schedule_to_s3_and_can_be_restored(db: Release) -> None:
    keys = [f"saved:{number}" for number in range(100)]
    assert db.login().send([["SET", key, key * 10] for key in keys]) == ["+OK"] * 100
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    db.api.call("POST", "persistentvolumeclaims", {"metadata": {"name": "backups"}, "spec": claim})
    db.upgrade(monitoring={"podMonitor": True, "rules": True}, backup={"enabled": True, "existingClaim": "backups"})
    assert "QuorateBackupMissing" in json.dumps(db.api.get("monitoring.coreos.com", f"prometheusrules/{db.name}"))
    run_job(db, "to-claim")
    assert "quorate_last_backup_age_seconds{" in json.dumps(db.api.get("monitoring.coreos.com", f"prometheusrules/{db.name}"))

    password = secrets.token_hex(16)
    (db.api.folder / "s3/backups").mkdir(parents=True)
    server = {"MINIO_ROOT_USER": "test", "MINIO_ROOT_PASSWORD": password, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    certs = db.api.folder / "s3-certs"
    certs.mkdir()
    request = ["openssl", "req", "-x509", "-config", "/dev/null", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=s3"]
    run(*request, "-addext", f"subjectAltName=IP:{HOST}", "-keyout", certs / "private.key", "-out", certs / "public.crt")
    run("kubectl", "create", "configmap", "s3-ca", f"--from-file=ca.crt={certs}/public.crt")
    db.api.spawn("minio", "server", f"--certs-dir={certs}", "--address", f"{HOST}:9000", "s3", env=server)
    aws = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": password}
    db.api.call("POST", "secrets", {"metadata": {"name": "aws"}, "stringData": aws})
    access = {"env": {"AWS_ENDPOINT_URL": f"https://{HOST}:9000"}, "ca": {"configMap": "s3-ca"}, "serviceAccount": {"create": True}}
    db.upgrade(backup=access | {"enabled": True, "to": "s3://backups/db", "existingSecret": "aws", "schedule": "* * * * *"})
    until(
        "a scheduled backup succeeds",
        lambda: any(
            job["status"].get("succeeded")
            for job in db.api.get("batch", "jobs")["items"]
            if "-backup-" in job["metadata"]["name"]
        ),
    )
    db.upgrade(backup=db.values["backup"] | {"schedule": "0 0 29 2 *"})
    assert db.login().send([["DEL", key] for key in keys]) == [":1"] * 100
    run_job(db, "restore", ["restore", "--from=s3://backups/db", f"--into={db.name}", "--replace", "--keyspace=default"])
    assert_present(db.login(), keys)


CASES = [
    the_chart_is_valid_and_refuses_wrong_values,
    prometheus_scrapes_the_pods_and_an_alert_is_only_for_its_own_release,
    four_pods_start_with_certificates_of_cert_manager_and_existing_users,
    backups_go_to_a_claim_and_on_schedule_to_s3_and_can_be_restored,
]
