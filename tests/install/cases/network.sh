# shellcheck shell=bash
# Several machines with one file, names, IPv6.

nodes_with_one_file_find_each_other_by_name_at_new_ipv4_addresses() {
    export KV__SERVER__LISTEN_HOST=0.0.0.0
    pods 192.0.2. 24
    move_pods
}

nodes_with_one_file_find_each_other_by_name_at_new_ipv6_addresses() {
    export KV__RESP__CLUSTER=true
    pods 2001:db8:: 64
    move_pods
    prints 'quorate-3.quorate' redis-cli -h 2001:db8::10 -p 7379 cluster slots
    curl -fsS 'http://[2001:db8::10]:7380/health/ready'
    for endpoint in '[2001:db8::10]:7381' '[2001:db8::10]' 2001:db8::10; do
        prints '^1$' kvctl --endpoints "$endpoint" get before
    done
}
