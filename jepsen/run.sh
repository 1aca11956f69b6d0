#!/usr/bin/env bash
# Runs the harness, and writes everything to the folder OUT. The long runs and the disasters stop at the first violation.
#   run.sh short      Runs fixed seeds, AT_ONCE (2) at a time if each can have its own namespaces. SHORT_RUNS selects among them.
#   run.sh short NAME Repeats one of those runs.
#   run.sh long       Runs new seeds for about 90 minutes.
#   run.sh disasters  Runs each disaster once, and the faults that need an S3 bucket or a memory limit.
#   run.sh alerts     Causes each trouble, or those in TROUBLES, AT_ONCE (3) at a time. The alerts on Pharos itself must fire and resolve.
# PHAROS and JEPSEN are the two programs, RATE is the number of writes per second, and NODES is the size of the cluster.
# PHAROS_RELEASED is the binary of the previous release to upgrade from. TIME_BOUNDS=lenient is for shared machines.
# Summaries are kept in OUT/results, and `jepsen sum` adds them up.
# A fault that this machine cannot inject is skipped as tests/skip.sh describes.
set -euo pipefail
. "$(dirname "$0")/../tests/skip.sh"
leg="${1:?short, long, disasters or alerts}"
pharos="${PHAROS:-target/release/pharos}"
jepsen="${JEPSEN:-target/release/jepsen}"
out="${OUT:-target/jepsen}"
nodes="${NODES:-3}"
rate="${RATE:-200}"
bounds="${TIME_BOUNDS:-strict}"

# Power loss and partitions need disks and networks of their own, which only root may make, and not in every container.
isolated=()
if unshare --mount --net --pid --fork true 2>/dev/null; then
	isolated=(--net=namespaces --disk=image)
else
	record_skip "jepsen power, disk and network faults" "namespaces cannot be created here, which needs root"
fi
if [ "$nodes" -gt 1 ] && ! "$pharos" server --help | grep -- --cluster.join >/dev/null; then
	record_skip "jepsen runs with several nodes" "$pharos has no --cluster.join flag"
	nodes=1
fi

run() {
	local name="$1"
	shift
	rm -rf "${out:?}/$name"
	mkdir -p "$out"
	echo "== $name"
	"$jepsen" run --pharos="$pharos" --out="$out/$name" --results="$out/results" --rate="$rate" --time-bounds="$bounds" "${isolated[@]}" "$@"
}

# Several nodes. Many writers, so that every node leads something that somebody writes to.
cluster() {
	if [ "$nodes" -gt 1 ]; then run "$@" --nodes="$nodes" --writers=16; fi
}

# Nodes of two releases side by side.
upgrade() {
	if [ -n "${PHAROS_RELEASED:-}" ]; then
		cluster "$@" --released="$PHAROS_RELEASED" --quiet-ms=1500
	else
		echo "== $1 was NOT RUN, because PHAROS_RELEASED is not set to the binary of the previous release"
	fi
}

# What it says is printed at once, for others run beside it. Disks are kept only where something was found.
trouble() {
	local said status=0
	# shellcheck disable=SC2154 # `troubles` passes alerts in the environment.
	said="$("$jepsen" trouble "$1" --pharos="$pharos" --alerts="$alerts" --out="$out/troubles/$1" 2>&1)" || status=1
	printf '== %s\n%s\n' "$1" "$said"
	if [ "$status" = 0 ]; then rm -rf "$out/troubles/$1"/*/disk.img "$out/troubles/$1/observer/data"; fi
	return "$status"
}

troubles() {
	rm -rf "${out:?}/troubles"
	mkdir -p "$out/troubles"
	local names="${TROUBLES:-$("$jepsen" troubles | cut -d' ' -f1)}"
	export -f trouble
	jepsen="$jepsen" pharos="$pharos" out="$out" alerts="$(dirname "$0")/../deploy/pharos-alerts.yml" \
		xargs -n1 -P"${AT_ONCE:-3}" bash -c 'trouble "$1"' - <<<"${names:?}"
}

# A node makes one checkpoint a second, of one partition, and has to live that long. Where samples' time runs fast, blocks are sealed.
often=(--flag=--storage.checkpoint-interval=500ms)
sealing=(--hours-of-samples=6 --flag=--storage.seal-interval=5m)

deaths=kill,kill-leader,kill-majority,kill-all,terminate,rolling,pause-leader,pause-majority
deaths+=,power-loss,power-loss-leader,power-loss-majority,power-loss-all,power-loss-and-pause
links=partition,leader-alone,loss,loss-all,slow-link,slow-link-all,clock,disk-full,full-restart,slow-disk,hung-disk
members=replace,resize
# Changes take effect at the next block boundary, so blocks are short.
growth=("--faults=grow,kill-leader,pause-leader,partition" --flag=--storage.seal-interval=6s --flag=--cluster.partitions=3)
growth+=(--remote-write --pending-alerts)
# Its samples take more than a Raft entry holds.
large=("--faults=kill-leader,pause-leader,kill-all" --large-target-series=150000 --scrape-interval=4)
sick="lasting-full-disk,lasting-hung-disk"
lasting=$sick,lasting-crawling-disk,lasting-starved-link,lasting-store-down,lasting-no-quorum
accidents=clock-all,damaged-checkpoints,damaged-log,undeletable,expired-certificate
# What is sealed is listed anew, so that there is something to delete; slowly enough that nodes look for it in between.
listing=(--hours-of-samples=2 --flag=--storage.seal-interval=5m)
# A quarter of the default: they start and settle in seconds where nodes are slow.
few=(--flag=--cluster.partitions=6)

# Without namespaces, the skip of all network faults is recorded above.
splitting() {
	if [ "$nodes" -gt 1 ] && [ "${#isolated[@]}" -gt 0 ]; then run "$1" --seed=8 --disaster="$1" "${few[@]}"; fi
}

short_run() {
	case "$1" in
	deaths) cluster deaths --seed=1 --seconds=80 --quiet-ms=2000 --faults="$deaths" "${often[@]}" "${few[@]}" ;;
	links) cluster links --seed=2 --seconds=60 --quiet-ms=1000 --faults="$links" "${few[@]}" ;;
	members) cluster members --seed=3 --seconds=40 --quiet-ms=2000 --faults="$members" "${often[@]}" "${few[@]}" ;;
	old-disk) cluster old-disk --seed=9 --seconds=40 --quiet-ms=1000 --faults=old-disk,old-disk-all "${often[@]}" "${few[@]}" ;;
	growth) cluster growth --seed=7 --seconds=50 --quiet-ms=500 "${growth[@]}" "${often[@]}" ;;
	accidents) cluster accidents --seed=4 --seconds=70 --quiet-ms=500 --faults="$accidents" "${often[@]}" "${listing[@]}" "${few[@]}" ;;
	sick) cluster sick --seed=6 --seconds=60 --quiet-ms=1000 --faults="$sick" "${few[@]}" ;;
	large-target) cluster large-target --seed=10 --seconds=60 --quiet-ms=6000 "${large[@]}" "${few[@]}" ;;
	split-of-three | split-of-six) splitting "$1" ;;
	upgrade) upgrade upgrade --seed=5 --seconds=40 --faults=upgrade,kill-leader "${few[@]}" ;;
	alone) run alone --seed=1 --seconds=40 --quiet-ms=1000 "${often[@]}" ;;
	sealing) run sealing --seed=3 --seconds=30 --quiet-ms=6000 --faults=kill,terminate "${often[@]}" "${sealing[@]}" ;;
	*) echo "There is no short run $1." >&2 && exit 2 ;;
	esac
}

# Runs without namespaces would share the loopback addresses. The output of a run is printed when it ends, so that none is interleaved.
short_runs() {
	local at_once=1
	if [ "${#isolated[@]}" -gt 0 ]; then at_once="${AT_ONCE:-2}"; fi
	# shellcheck disable=SC2016 # The inner shell expands the variables.
	xargs -n1 -P"$at_once" bash -c 'output="$(bash "$0" short "$1" 2>&1)" && echo "$output" && exit
		printf "%s\n== %s FAILED\n" "$output" "$1" && exit 1' "$0" <<<"${SHORT_RUNS:-split-of-three split-of-six deaths links accidents sick growth alone members old-disk large-target sealing upgrade}"
}

disasters() {
	# The S3 service is reachable only on loopback, so the nodes share a network. The final power loss needs the disk images.
	local isolated=(${isolated[0]:+--disk=image}) disaster
	for disaster in all-disks default-shipping snapshot one-survivor lost-partitions old-disks first-disk lost-claim oversized-heads; do
		run "$disaster" --disaster="$disaster" "${few[@]}"
	done
	run all-disks-s3 --disaster=all-disks --store=s3 "${few[@]}"
	run watchdog --disaster=watchdog --store=s3 "${few[@]}"
	cluster bucket --seconds=60 --quiet-ms=1000 --store=s3 --faults=lasting-bucket-down,guarded-rolling "${few[@]}"
	cluster explosion --seconds=40 --quiet-ms=1000 --faults=lasting-explosion --flag=--memory.limit=160MB "${few[@]}"
}

began=$SECONDS
case "$leg" in
short)
	if [ $# -gt 1 ]; then
		short_run "$2"
		exit
	fi
	# The same seeds each time: what there is of them would count twice.
	rm -rf "${out:?}/results"
	short_runs
	;;
long)
	for round in 1 2; do
		cluster "every-fault-$round" --seconds=480
		cluster "deaths-$round" --seconds=360 --quiet-ms=2500 --faults="$deaths" "${often[@]}"
		cluster "members-$round" --seconds=240 --quiet-ms=4000 --faults="$members,old-disk,old-disk-all,kill-leader,power-loss" "${often[@]}"
		cluster "growth-$round" --seconds=180 --quiet-ms=1000 "${growth[@]}" "${often[@]}"
		cluster "alerts-$round" --seconds=300 --quiet-ms=3000 --alert-rate=50 --faults="$deaths,partition,leader-alone,loss,replace,reload,clocks-apart" "${often[@]}"
		cluster "bound-$round" --seconds=120 --paths=bound --faults="$links,$deaths"
		cluster "sealing-$round" --seconds=180 --quiet-ms=8000 --faults=kill,terminate,power-loss,replace "${often[@]}" "${sealing[@]}"
		cluster "accidents-$round" --seconds=180 --faults="$accidents,damaged-manifests,kill-leader,power-loss" "${often[@]}" "${listing[@]}"
		upgrade "upgrade-$round" --seconds=120 --faults="upgrade,$deaths,partition"
		run "alone-$round" --seconds=180 --quiet-ms=2500 --faults=kill,power-loss,full-restart,hung-disk "${often[@]}"
		run "late-samples-$round" --seconds=90 --late-window=10m "${often[@]}"
	done
	if [ "${#isolated[@]}" -gt 0 ]; then troubles; fi
	if [ "$nodes" -gt 1 ]; then run zones --nodes=6 --writers=16 --seconds=180 --quiet-ms=5000 --faults=kill-zone; fi
	cluster lasting --seconds=300 --quiet-ms=3000 --faults="$lasting"
	disasters
	;;
disasters)
	disasters
	;;
alerts)
	troubles
	echo "== all alerts fired and ended, after $((SECONDS - began)) s"
	exit
	;;
*)
	echo "The argument must be short, long, disasters or alerts, and not $leg." >&2
	exit 2
	;;
esac
echo "== all of $out/results, after $((SECONDS - began)) s"
"$jepsen" sum --time-bounds="$bounds" "$out/results"
