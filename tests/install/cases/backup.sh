# shellcheck shell=bash
# Copies of stopped nodes, as docs/operations/backup.md describes them.

copies_of_all_stopped_nodes_restore_the_cluster() {
    export KV__SERVER__STOP_DELAY=0s
    pods 192.0.2. 24
    kvctl put kept 1 -w all
    # One at a time, while the others serve.
    for k in 0 1 2 3; do
        stop_pod $k
        tar -C "$ROOT/var/lib/quorate" -czf $k.tar.gz quorate-$k
        start_pod $k $k
        await kvctl status --exit-code
        kvctl put "after$k" 1 -w all
    done
    kvctl del kept -w all
    for k in 0 1 2 3; do stop_pod $k; done
    for k in 0 1 2 3; do
        rm -r "$ROOT/var/lib/quorate/quorate-$k"
        tar -C "$ROOT/var/lib/quorate" -xzf $k.tar.gz
        start_pod $k $k
    done
    # All copies of the later writes are gone, which the status reports.
    await eval 'kvctl topology accept-loss; kvctl status --exit-code'
    kvctl repair --now
    prints '^1$' kvctl get kept
    prints '^1$' kvctl get after0
    exits 1 'not found' kvctl get after3
}
