# shellcheck shell=bash
# Several machines with one file, names, IPv6.

nodes_with_one_file_find_each_other_by_name_at_new_ipv4_addresses() {
    export KV__SERVER__LISTEN_HOST=0.0.0.0
    pods 192.0.2. 24
    move_pods
    local service=(curl -sS --cacert ca.crt --resolve quorate-clients:7380:192.0.2.14 https://quorate-clients:7380/api/v1/store/before)
    prints '"status":401' "${service[@]}"
    prints '"value":"1"' "${service[@]}" -u "admin:$(<admin.secret)"
}

nodes_with_one_file_find_each_other_by_name_at_new_ipv6_addresses() {
    export KV__RESP__CLUSTER=true
    pods 2001:db8:: 64
    move_pods
    prints 'quorate-3.quorate' redis_as_admin 2001:db8::10 cluster slots
    curl -fsS 'http://[2001:db8::10]:7380/health/ready'
    for endpoint in '[2001:db8::10]:7381' '[2001:db8::10]' 2001:db8::10; do
        prints '^1$' kvctl --ca /etc/quorate/ca.crt --endpoints "$endpoint" get before
    done
}
