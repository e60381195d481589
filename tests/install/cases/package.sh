# shellcheck shell=bash
# The Debian package.

it_has_all_its_files() {
    dpkg -c "$PACKAGE" >contents
    for file in etc/logrotate.d/quorate usr/bin/{replica,kvctl} usr/lib/systemd/system/quorate{.service,-backup.{service,timer}} \
        usr/share/man/man1/{replica,kvctl,kvctl-wal-verify}.1.gz usr/share/quorate/{alerts.yml,dashboard.json,cluster.toml} \
        usr/share/{bash-completion/completions/kvctl,zsh/vendor-completions/_kvctl,fish/vendor_completions.d/kvctl.fish} \
        usr/share/doc/quorate/{copyright,changelog.gz,README.md,examples/cluster.toml,docs/operations/configure.md}; do
        prints '^-rw.r-.r-. root/root +[1-9]' grep " ./$file$" contents
    done
    dpkg-deb --fsys-tarfile "$PACKAGE" | tar -xO ./usr/share/doc/quorate/copyright >copyright
    prints '^  ring v[0-9.]+: Apache-2.0 AND ISC$' grep ' ring ' copyright
    prints 'contain Luau' grep Luau copyright
    prints 'libstdc\+\+6' dpkg-deb --field "$PACKAGE" Depends
}

its_manual_has_no_dead_link_and_no_page_for_developers() {
    dpkg-deb -x "$PACKAGE" .
    cd usr/share/doc/quorate || return
    [[ ! -e docs/internals ]]
    local page link count=0
    while read -r page; do
        while read -r link; do
            [[ -e $(dirname "$page")/$link ]] || fail "$page links to $link"
            count=$((count + 1))
        done < <(awk '/^ *```/ { code = !code } !code' "$page" | { grep -oP '\]\((?!\w+://)\K[^)#]+' || true; })
    done < <(find . -name '*.md')
    ((count > 100))
    grep -q '(in the source: .docs/internals/formats.md.)' CHANGELOG.md
}

lintian_finds_no_error() {
    lintian --allow-root --fail-on error "$PACKAGE"
}

systemd_finds_the_unit_valid_and_hardened() {
    debian_root
    dpkg-deb -x "$PACKAGE" "$ROOT"
    cp /lib/systemd/system/*.target "$ROOT/usr/lib/systemd/system"
    prints '^$' systemd-analyze verify --man=no --root="$ROOT" quorate.service quorate-backup.{service,timer}
    systemd-analyze security --offline=yes --threshold=15 --root="$ROOT" quorate.service
    systemd-analyze security --offline=yes --threshold=15 --root="$ROOT" quorate-backup.service
}

# systemd/systemd#5595
the_timer_skips_no_night_when_the_clocks_go_forward() {
    local zone when
    when=$(sed -n 's/^OnCalendar=//p' "$SOURCE/packaging/quorate-backup.timer")
    # On 14 March 2027, these zones lack the hour after 1:00, 2:00 and 3:00, as London, Berlin and Helsinki do in spring.
    for zone in AAA0BBB,M3.2.0/1,M11.1.0 AAA-1BBB,M3.2.0/2,M11.1.0 AAA-2BBB,M3.2.0/3,M11.1.0; do
        TZ=$zone prints 'Next elapse: Sun 2027-03-14' systemd-analyze calendar --base-time='2027-03-13 12:00' "$when"
    done
}

the_transcript_of_the_readme_works_on_a_minimal_debian() {
    debian_root
    unset "${!KV_@}"
    mv "$ROOT/quorate.deb" "$ROOT/$(basename "$PACKAGE")"
    sed -n '/^\$ sudo apt install/,/^```/p' "$SOURCE/README.md" | sed '$d' >transcript
    local began=${EPOCHREALTIME/./}
    as_root sh -c "$(sed -n 's/^\$ sudo //p' transcript) -y"
    start_service
    sed -n 's/^\$ redis-cli/redis-cli --no-raw/p' transcript | as_root sh -e >answers
    echo "measured: $(((${EPOCHREALTIME/./} - began) / 1000)) ms from apt install to the value"
    grep -v '^\$' transcript | diff - answers
    prints '^world$' kvctl get hello
}

it_is_installed_used_upgraded_and_purged_and_the_data_stays() {
    debian_root
    local enabled=$ROOT/etc/systemd/system/multi-user.target.wants/quorate.service
    as_root apt-get install -y ./quorate.deb
    [[ -L $enabled ]]
    start_service
    kvctl put hello world
    prints '^quorate 700$' as_root stat -c '%U %a' /var/lib/quorate/n1
    prints 'COMPREPLY.*"status"' as_root bash -c 'source /usr/share/bash-completion/completions/kvctl
        COMP_WORDS=(kvctl sta) COMP_CWORD=1; _clap_complete_kvctl kvctl sta; declare -p COMPREPLY'
    reload_service
    await grep 'SIGHUP: reloaded' replica.log
    # The timer is off until the operator enables it. Its command finds the node by itself.
    [[ ! -L $ROOT/etc/systemd/system/timers.target.wants/quorate-backup.timer ]]
    as_root install -d -o quorate /srv/backup
    env BACKUP_TO=/srv/backup "$(unit Environment quorate-backup)" chroot --userspec="$(unit User quorate-backup)" "$ROOT" \
        sh -c "$(unit ExecStart quorate-backup)"
    prints '1 backup of at most 7' as_root kvctl backup list --from /srv/backup
    stop

    echo '# edited' >>"$ROOT/etc/quorate/cluster.toml"
    rm "$enabled"
    # The next release has another default configuration.
    dpkg-deb -R "$PACKAGE" next
    find next -path '*/quorate/cluster.toml' -exec sed -i '1i # changed' {} +
    dpkg-deb -Znone -b next "$ROOT/next.deb"
    as_root dpkg -i next.deb
    [[ ! -L $enabled ]]
    as_root apt-get remove -y quorate
    prints '# edited$' cat "$ROOT/etc/quorate/cluster.toml"
    prints 'the data in /var/lib/quorate is kept' as_root apt-get purge -y quorate
    prints '^/var/lib/quorate$' as_root find /etc /usr /var -name '*quorate*' -o -name '*kvctl*'

    as_root apt-get install -y ./quorate.deb
    start_service
    prints '^world$' kvctl get hello
}
