#!/usr/bin/env bash
# One of the ways archive, deb and rpm, in the namespaces that check.sh gives it: from nothing to a graph by the commands of the manual.
# Packages are also upgraded, gone back from and removed.
set -euo pipefail
WAY="$1"
[ $$ = 1 ] || { echo "deploy/check.sh calls this" >&2; exit 1; }
. "$DEPLOY/check/common.sh"
. "$DEPLOY/check/machine.sh"
. "$DEPLOY/check/upgrade.sh"

skip_without "$CHECK" curl jq ip python3
[ -z "${EMULATOR:-}" ] || skip "$CHECK" "the program is built for another architecture"
case "$WAY" in
archive) heading="Install from the archive" ;;
deb) skip_without "$CHECK" apt && heading="Debian and Ubuntu" ;;
rpm) skip_without "$CHECK" rpm && heading="Fedora and RHEL" ;;
esac
commands="$(commands_of "$heading")" || fail "the manual has no commands below \"$heading\""
ip link set lo up
boot

SECONDS=0
typed "$commands"
await has_graph pharos
took "$WAY: from nothing to a graph"
await runs_sql
child="$(inside pgrep --newest --exact pharos-sql)" || fail "no SQL process is kept for the next statement"
[ "$(inside cat "/proc/$child/oom_score_adj")" = 1000 ] || fail "the SQL process is not the first choice of the OOM killer"
typed "systemctl is-enabled pharos"
[ "$(inside ps --format user= --pid "$(service MainPID)")" = pharos ] || fail "the service is not its own user's"
[ "$(service NRestarts)" = 0 ] || fail "the service has failed meanwhile"
get /api/v1/rules | jq --exit-status '.data.groups | length > 0' >/dev/null || fail "the alerts on Pharos itself are not read"
# A node keeps running after most denied system calls, so only its log shows that the unit is too strict.
denied="$(inside journalctl --no-pager --unit=pharos | grep -E 'Operation not permitted|Permission denied|Read-only file system' || true)"
[ -z "$denied" ] || fail "the systemd unit denies something that the node needs: $denied"
inside ps -L --format class= --pid "$(service MainPID)" | grep IDL >/dev/null || fail "no query thread runs with SCHED_IDLE"
[ "$WAY" != archive ] || exit 0
# apt would install the node exporter with the package. The test machine has no network, so it relies on this machine's copy.
if [ "$WAY" = deb ] && command -v prometheus-node-exporter >/dev/null; then
	typed "systemctl start prometheus-node-exporter"
	await has_graph node
elif [ "$WAY" = deb ]; then
	record_skip "$CHECK, scrape of the node exporter" "prometheus-node-exporter is not installed"
fi

typed "test -s /usr/share/man/man1/pharos-server.1.gz -a -s /usr/share/bash-completion/completions/pharos"
get /api/v2/receivers | jq --exit-status '.[0].name == "default"' >/dev/null || fail "the built-in Alertmanager is off"
SECONDS=0
python3 "$DEPLOY/webhook.py" $$ >"$WORK/notifications" &
typed "cd /etc/pharos
	echo 'groups: [{name: check, interval: 1s, rules: [{alert: Scraped, expr: up == 1}]}]' >rules/check.yml
	sed --in-place 's/^    # /    /; s/localhost:5001/127.0.0.1:9199/; s/^route:/&\n  group_wait: 0s/' alertmanager.yml
	systemctl reload pharos"
await grep --fixed-strings '[firing] Scraped' "$WORK/notifications"
typed "rm /etc/pharos/rules/check.yml"
took "$WAY: notified"
upgrade_and_go_back

typed "$(manager) remove pharos"
! inside pgrep --exact pharos >/dev/null || fail "the node runs on after its removal"
typed "test ! -e /usr/bin/pharos -a -s /var/lib/pharos/cluster/node.json; grep 'scrape_interval: 1s' /etc/pharos/prometheus.yml*"
[ "$WAY" = rpm ] || typed "apt purge pharos; test ! -e /var/lib/pharos -a ! -e /etc/pharos -a ! -e /etc/default/pharos"
took "$WAY: removed"
