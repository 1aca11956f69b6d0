# shellcheck shell=bash
# Samples under the package of RELEASED, the upgrade, and the way back, each with all samples there. For packages.sh.

manager() { if [ "$WAY" = deb ]; then echo apt; else echo dnf; fi; }
service() { inside systemctl show --value --property="$1" pharos; }
# The first release does not say which it speaks.
protocol() { get /metrics | awk '$1 == "pharos_cluster_protocol_version" { said = $2 } END { print said ? said : 1 }'; }

# Installs the package of a folder in place of the one that is there, which has to restart the service.
replace_by() {
	local before options=""
	before="$(service InvocationID)"
	[ "$WAY" = rpm ] || options="--reinstall --allow-downgrades"
	typed "$(manager) install $options $1/*.$WAY"
	[ "$(service InvocationID)" != "$before" ] || fail "the package of $1 has not restarted the service"
}
await_program() {
	await get /-/ready
	inside cat "/proc/$(service MainPID)/exe" | cmp --silent - "$1" || fail "what runs is not $1"
}

# Questions about the past, as "SELECTOR TIME", with their answers.
declare -A KEPT
samples() { query "${1% *}" "${1##* }" | jq --exit-status --sort-keys '.data.result | select(length > 0) | sort_by(.metric)'; }
keep() { KEPT[$1]="$(samples "$1")" || fail "no samples of $1"; }
all_is_there() {
	for question in "${!KEPT[@]}"; do
		diff <(echo "${KEPT[$question]}") <(samples "$question") >"$WORK/log" || fail "$1, $question differs: $(head "$WORK/log")"
	done
}
# The time of the last scrape but one since then: all of its samples have arrived.
whole_scrape_after() { query 'up{job="pharos"}[1h]' | jq --exit-status ".data.result[0].values[-2][0] | select(. > $1)"; }
keep_scrapes() {
	local now="$EPOCHSECONDS"
	await whole_scrape_after $((now + 2))
	keep "{job=\"pharos\"}[1h] $(whole_scrape_after "$now")"
}

begin_with_the_release() {
	if [ -n "$RELEASED" ]; then
		typed "systemctl stop pharos; rm -r /var/lib/pharos"
		typed "$(manager) install $([ "$WAY" = rpm ] || echo --allow-downgrades) /srv/old/*.$WAY"
	fi
	typed "echo ARGS=--storage.tsdb.retention.time=100y >/etc/default/pharos; systemctl restart pharos"
	await_program "${RELEASED:-$PHAROS}"
	typed "sed --in-place 's/scrape_interval: .*/scrape_interval: 1s/' /etc/pharos/prometheus.yml; systemctl reload pharos"
	await scrapes_each_second
	# Scrapes are in the log and the checkpoint; what is imported is in data files. The first release has no import.
	if inside pharos import --help >/dev/null 2>&1; then
		cp --recursive "$DEPLOY/../storage/tsdb-block/testdata/encodings" "$ROOT/srv/block"
		typed "pharos import /srv/block"
		keep '{job="a"}[25h] 1700092800'
	fi
	keep_scrapes
}
scrapes_each_second() { get /api/v1/status/config | grep 'scrape_interval: 1s'; }

upgrade_and_go_back() {
	local old new
	begin_with_the_release
	old="$(protocol)"
	typed "systemctl stop pharos; cp --archive /var/lib/pharos /var/lib/pharos.before; systemctl start pharos"
	await get /-/ready

	SECONDS=0
	replace_by /srv/clone/target/dist/packages
	await_program "$PHAROS"
	all_is_there "after the upgrade"
	scrapes_each_second >/dev/null || fail "the upgrade has replaced the configuration"
	took "$WAY: upgraded, all samples there"
	new="$(protocol)"
	[ "$old" != "$new" ] || keep_scrapes

	SECONDS=0
	replace_by /srv/old
	if [ "$old" != "$new" ]; then
		await inside journalctl --unit=pharos --grep='node.json .*version'
		typed "systemctl stop pharos; mv /var/lib/pharos /var/lib/pharos.after; mv /var/lib/pharos.before /var/lib/pharos"
		typed "systemctl reset-failed; systemctl start pharos"
	fi
	await_program "${RELEASED:-$PHAROS}"
	all_is_there "after the way back"
	if [ "$old" = "$new" ]; then
		took "$WAY: gone back, all samples there"
	else
		took "$WAY: protocol $new is refused; gone back by the copy"
	fi
}
