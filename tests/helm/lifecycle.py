"""The life of one release under load. Each case begins and ends with three pods. Many repeat a report on another store's chart."""

import json
import shutil
import signal
import urllib.error

from control_plane import run, until
from release import CHART, Login, Release, refusal


def three_pods_in_three_zones_serve_only_users(db: Release) -> None:
    assert sorted(db.members("zone").values()) == ["a", "b", "c"]
    run("helm", "test", db.release)
    stranger = Login(db, db.kubelet.secret(db.tls_secret)["ca.crt"], ["PING"])
    assert stranger.send([["GET", "key:0"]])[0].startswith("-NOAUTH")
    assert db.login("monitor").send([["GET", "key:0"]])[0].startswith("-NOPERM")


def evict(db: Release, number: int) -> int:
    name = f"{db.name}-{number}"
    try:
        return db.api.call(
            "POST", f"pods/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        )["code"]
    except urllib.error.HTTPError as error:
        return error.code


def a_drain_evicts_one_pod_at_a_time(db: Release) -> None:
    """bitnami/charts#16069: a pod can't join again after a drain."""
    old = db.pod(1)
    until("the first eviction is allowed", lambda: evict(db, 1) == 201)
    assert evict(db, 2) == 429
    until("the pod ends", lambda: old.is_deleted)
    db.await_health()


def an_upgrade_keeps_secrets_adds_users_and_renews_the_certificate_without_a_restart(db: Release) -> None:
    """bitnami/charts#9785 and #4369: each upgrade makes new certificates and passwords."""
    tls, users, processes = db.kubelet.secret(db.tls_secret), db.kubelet.secret(db.users_secret), db.processes()
    db.upgrade(auth={"users": {"reader": {"read": ["default"]}}})
    assert db.kubelet.secret(db.tls_secret) == tls
    assert all(db.kubelet.secret(db.users_secret)[key] == users[key] for key in ["admin.secret", "app.secret"])
    reader = db.login("reader")
    until("the new user can log in", lambda: reader.send([["SET", "a", "b"]])[0].startswith("-NOPERM"))
    # As after a year.
    db.api.call("PATCH", f"secrets/{db.tls_secret}", {"metadata": {"annotations": {"quorate/renew-after": None}}})
    db.upgrade()
    renewed = db.kubelet.secret(db.tls_secret)
    assert renewed["tls.crt"] != tls["tls.crt"] and renewed["ca.crt"] == tls["ca.crt"]
    assert db.processes() == processes


def it_grows_and_shrinks_without_a_restart_and_grows_again_on_the_old_volumes(db: Release) -> None:
    """bitnami/charts#7573 and #32130: scaling down leaves members behind. etcd-io/etcd#14805: their volumes prevent scaling up."""
    processes, keys = db.processes(), [f"deleted:{number}" for number in range(100)]
    assert db.login().send([["SET", key, "old"] for key in keys]) == ["+OK"] * 100
    db.upgrade(replicas=5)
    assert all(copies > 0 for copies in db.members("copies").values())
    db.upgrade(replicas=3)
    assert f"removed {db.name}-3, {db.name}-4" in db.job_log(f"{db.name}-scale")
    assert db.login().send([["DEL", key] for key in keys]) == [":1"] * 100
    db.upgrade(replicas=5)
    db.kvctl("repair", "--now")
    assert db.login().send([["GET", key] for key in keys]) == [""] * 100
    history = json.loads(run("helm", "history", db.release, "--output=json"))
    run("helm", "rollback", db.release, str(history[-2]["revision"]), "--timeout=10m")
    assert len(db.members("state")) == 3
    db.values["replicas"] = 3
    db.await_health()
    assert db.processes() == processes


def a_shrink_that_is_refused_or_unfinished_deletes_no_pod_and_can_be_taken_back(db: Release) -> None:
    """scylladb/scylla-operator#1189: scaling up during a shrink leaves the cluster stuck."""
    db.upgrade(replicas=4)
    pods = db.pods()
    db.kvctl("keyspace", "create", "wide", "-n", "4")
    refusal(*db.upgrade_command(replicas=3))
    assert "keyspace wide has n = 4, and 3 nodes would be left" in db.job_log(f"{db.name}-scale")
    db.kvctl("keyspace", "drop", "wide", "--yes")
    stopped = db.pod(3).process
    assert stopped
    stopped.send_signal(signal.SIGSTOP)
    refusal(*db.upgrade_command(replicas=3), "--timeout=10s")
    until("the member is leaving", lambda: "leaving" in db.pod(0).execute("/kvctl", "topology")[1])
    assert db.pods() == pods and not any(pod.is_deleted for pod in pods)
    run(*db.upgrade_command())
    stopped.send_signal(signal.SIGCONT)
    db.await_health()
    assert set(db.members("state").values()) == {"active"}
    db.upgrade(replicas=3)


def the_first_pod_and_one_that_joined_come_back_without_their_volumes(db: Release) -> None:
    """bitnami/charts#15783 and #9950: a pod whose claim was deleted never joins again."""
    db.upgrade(replicas=4)
    for number in [0, 3]:
        old = db.pod(number)
        run("kubectl", "delete", "pvc", f"data-{old.name}", "--wait=false")
        run("kubectl", "delete", "pod", old.name)
        until("the pod ends", lambda old=old: old.is_deleted)
        db.await_health()
        assert db.pod(number).claim != old.claim
    db.upgrade(replicas=3)


def a_new_chart_image_and_configuration_replace_the_pods_one_by_one(db: Release) -> None:
    """helm/charts#7803: a new version of the chart changes fields that are immutable."""
    db.chart = shutil.copytree(CHART, db.api.folder / "next")
    text = (db.chart / "Chart.yaml").read_text()
    (db.chart / "Chart.yaml").write_text(text.replace("version: 0.", "version: 9.").replace("appVersion: ", "appVersion: next #"))
    old = db.processes()
    db.values |= {
        "config": {"limits": {"requests_max": 1_000_000}},
        "keyspaces": {"jobs": {"serial": True}},
        "tls": {"hosts": ["kv.example.com"]},
    }
    run(*db.upgrade_command())

    def is_replaced() -> bool:
        running = db.processes()
        assert len(running) >= 2
        return not running & old

    until("all pods are replaced", is_replaced)
    db.await_health()
    assert {pod.container["image"] for pod in db.pods()} == {"quorate:next"}
    assert "jobs" in db.kvctl("keyspace")
    login = db.login()
    login.host = "kv.example.com"
    assert login.send([["PING"]]) == ["+PONG"]


def a_pod_without_a_quorum_is_not_restarted_and_no_data_is_lost_by_stopping_all(db: Release) -> None:
    """bitnami/charts#10009 and #20579: after scaling to one or zero, the cluster does not start or is empty."""
    run("kubectl", "scale", "statefulset", db.name, "--replicas=1")
    until("the last pod is not ready", lambda: len(db.pods()) == 1 and not db.pod(0).is_ready)
    assert db.pod(0).passes(db.pod(0).container["livenessProbe"])
    run("kubectl", "scale", "statefulset", db.name, "--replicas=0")
    until("all pods are gone", lambda: not db.pods())
    run("kubectl", "scale", "statefulset", db.name, "--replicas=3")
    db.await_health()


def with_two_of_six_pods_down_the_others_serve_and_none_is_evicted(db: Release) -> None:
    """redpanda-data/helm-charts#584: a probe for the health of the cluster makes all pods unready."""
    db.upgrade(replicas=6)
    # Their successors can't be scheduled.
    run("kubectl", "cordon", "--selector=topology.kubernetes.io/zone")
    zones = db.zones()
    down = [db.pod(1), next(db.pod(number) for number in [2, 3, 4] if zones[db.pod(number).name] != zones[db.pod(1).name])]
    others = [pod for pod in db.pods() if pod not in down]
    run("kubectl", "delete", "pod", *(pod.name for pod in down))
    probe = db.pod(0).container["readinessProbe"]
    strict = probe | {"httpGet": {"path": "/health/ready", "port": "http"}}
    until("only the chart's probe passes", lambda: all(not pod.passes(strict) and pod.passes(probe) for pod in others))
    until("most writes succeed", lambda: db.login().send([["SET", f"some:{n}", "v"] for n in range(200)]).count("+OK") > 100)
    assert evict(db, 5) == 429
    run("kubectl", "uncordon", "--selector=topology.kubernetes.io/zone")
    db.await_health()
    db.upgrade(replicas=3)


def an_installation_with_a_wrong_image_is_repaired_and_finds_the_earlier_data_and_secrets(db: Release) -> None:
    run("helm", "uninstall", db.release)
    until("all pods are gone", lambda: not db.pods())
    run(*db.upgrade_command(image={"tag": "missing"}))
    until("the pods exist", lambda: len(db.pods()) == 3)
    run(*db.upgrade_command())
    # A StatefulSet does not replace pods that were never ready.
    run("kubectl", "delete", "pods", f"--selector=app.kubernetes.io/instance={db.release}")
    db.await_health()


CASES = [
    three_pods_in_three_zones_serve_only_users,
    a_drain_evicts_one_pod_at_a_time,
    an_upgrade_keeps_secrets_adds_users_and_renews_the_certificate_without_a_restart,
    it_grows_and_shrinks_without_a_restart_and_grows_again_on_the_old_volumes,
    a_shrink_that_is_refused_or_unfinished_deletes_no_pod_and_can_be_taken_back,
    the_first_pod_and_one_that_joined_come_back_without_their_volumes,
    a_new_chart_image_and_configuration_replace_the_pods_one_by_one,
    a_pod_without_a_quorum_is_not_restarted_and_no_data_is_lost_by_stopping_all,
    with_two_of_six_pods_down_the_others_serve_and_none_is_evicted,
    an_installation_with_a_wrong_image_is_repaired_and_finds_the_earlier_data_and_secrets,
]
