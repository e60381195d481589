# shellcheck shell=bash
# Runs in the machine of `vm`: what the unit and the package's scripts do under systemd.
set -Eeuo pipefail
exec >/dev/console 2>&1
# shellcheck source=tests/install/assert.sh
source /assert.sh
trap 'journalctl --no-pager -u quorate -n 20' EXIT
config=/etc/quorate/cluster.toml

property() { systemctl show --value -p "$1" quorate; }
has_value() { prints '^world$' redis-cli -p 7379 get hello; }
was_restarted() { [[ $(property NRestarts) == 1 ]] && systemctl is-active quorate; }

echo "== it serves when apt returns"
apt-get install -qq ./quorate.deb
prints '^OK$' redis-cli -p 7379 set hello world
prints '^enabled$' systemctl is-enabled quorate
prints 'Seccomp:.2' cat "/proc/$(property MainPID)/status"

echo "== it reloads, and comes back after a crash"
systemctl reload quorate
await journalctl -u quorate --grep 'SIGHUP: reloaded'
kill -9 "$(property MainPID)"
await was_restarted
has_value

echo "== an upgrade restarts it, unless the configuration is refused"
before=$(property MainPID)
echo '[typo]' >>$config
prints 'the old one still runs' dpkg -i quorate.deb
[[ $(property MainPID) == "$before" ]]
sed -i '$d' $config
dpkg -i quorate.deb
[[ $(property MainPID) != "$before" ]]
has_value

echo "== an upgrade does not start a stopped node"
systemctl stop quorate
prints '^success$' property Result
dpkg -i quorate.deb
prints '^inactive$' property ActiveState

echo "== another data directory needs ReadWritePaths, and the failure is not repeated"
cp -a /var/lib/quorate/n1 /srv/n1
echo KV__NODE__N1__DATA_DIR=/srv/n1 >/etc/default/quorate
exits 1 failed systemctl start quorate
prints '^failed$' property ActiveState
await journalctl -t replica --grep ReadWritePaths
mkdir /etc/systemd/system/quorate.service.d
printf '[Service]\nReadWritePaths=/srv/n1\n' >/etc/systemd/system/quorate.service.d/override.conf
systemctl daemon-reload

echo "== names resolve in the sandbox, and :: works without IPv6"
echo '127.0.0.1 db1' >>/etc/hosts
printf 'KV__NODE__N1__ADMIN_ADDR=db1:7382\nKV__ADMIN__ALLOW_REMOTE=true\nKV__SERVER__LISTEN_HOST=::\n' >>/etc/default/quorate
exits 1 failed systemctl start quorate
prints '^2$' property ExecMainStatus
echo KV__SECURITY__INSECURE=true >>/etc/default/quorate
systemctl start quorate
has_value

echo "== a removal stops it, and another installation starts it"
dpkg -r quorate
exits 1 refused redis-cli -p 7379 ping
dpkg -i quorate.deb
has_value

echo "== it reads certificates and users, and writes an audit log that a purge keeps"
kvctl cert init
kvctl user add admin --read '*' --write '*' --operate -o raw >admin.secret
chown quorate /etc/quorate/{certs/n1.key,users.toml}
printf '[tls]\nmode = "required"\n[auth]\nusers_file = "users.toml"\n[audit]\nfile = "/var/log/quorate/audit.log"\n' >>$config
sed -i /INSECURE/d /etc/default/quorate
systemctl restart quorate
REDISCLI_AUTH=$(<admin.secret) prints '^world$' redis-cli -p 7379 --tls --cacert /etc/quorate/certs/ca.crt --user admin get hello
# In an emulator a handshake can take longer than kvctl waits for a connection.
await kvctl --user admin --secret-file admin.secret get hello
await grep '"event":"login"' /var/log/quorate/audit.log
logrotate --force /etc/logrotate.d/quorate
await test -e /var/log/quorate/audit.log
await kvctl --user admin --secret-file admin.secret get hello
await grep '"event":"login"' /var/log/quorate/audit.log
grep '"event":"login"' /var/log/quorate/audit.log.1
# Field 19 is the nice value of a thread. That of merges must have been allowed to raise it.
cut -d' ' -f19 "/proc/$(systemctl show --property MainPID --value quorate)"/task/*/stat | grep '^[1-9]'
prints 'the audit log in /var/log/quorate is kept' dpkg -P quorate

echo "== a bundle replaces the package's node, and its backup runs in the sandbox"
rm -r /etc/quorate /etc/default/quorate /etc/systemd/system/quorate.service.d /var/lib/quorate
dpkg -i quorate.deb
kvctl setup init /root/prod db1 --backup-to /srv/backup
kvctl setup bundle /root/prod db1 >db1.bundle
prints restarted kvctl setup install db1.bundle
prints reloaded kvctl setup install db1.bundle
systemctl is-active quorate-backup.timer
echo KV_TIMEOUT=60s >>/etc/default/quorate-backup
systemctl start quorate-backup
prints '1 backup of at most 7' kvctl backup list --from /srv/backup
chown -R root /srv/backup
exits 1 failed systemctl restart quorate-backup
chown -R quorate /srv/backup
# `start` would wait for the next attempt, 15 minutes after the failed one.
systemctl restart quorate-backup
trap - EXIT
echo "all checks under systemd passed"
