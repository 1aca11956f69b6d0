#!/usr/bin/env bash
# Lints the Python and shell scripts, and checks that no test is left out and that the tables of differences are current.
# `make verify` runs it.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/skip.sh

fail() { echo "$1" >&2 && exit 1; }
folders=(alerting benches cluster common deploy ingest jepsen node query src storage tests)
sources() { find "${folders[@]}" -name target -prune -o "$@" -print; }

# `make test` would silently leave out a test that was renamed.
while read -r name; do
	case "$name" in
	"" | "#"*) ;;
	*::*) module="${name%::*}" && grep -q "fn ${name##*::}(" "tests/node/${module//:://}.rs" ;;
	*) grep -q "^def $name(" tests/regressions/*.py ;;
	esac || fail "tests/main-features.txt lists $name, which does not exist."
done <tests/main-features.txt

# A script that no goal runs breaks unnoticed. keep_release.py is a step of a release, and checks nothing.
for script in tests/compat/*.py; do
	name="$(basename "$script" .py)"
	[[ -x "$script" && "$name" != keep_release ]] || continue
	grep -qF "$script" Makefile || sed -n '/^all_checks=(/,/^)/p' tests/compat/run.sh | grep -qw "$name" ||
		fail "No goal runs $script. Add it to tests/compat/run.sh, or move it to benches/scripts."
done

# No goal runs doc tests, because looking for them compiles every crate again.
sources -name '*.rs' | xargs awk '/^[ \t]*\/\/[\/!] *```/ && (open = !open) && !/```text$/ { print FILENAME ":" FNR; found = 1 } END { exit found }' ||
	fail "This example would never run. Move it into a test, or mark it as text."

python3 -B tests/upstream/accepted_differences.py

skip_without "script lints" mypy ruff shellcheck
sources -name '*.sh' | xargs shellcheck --severity=warning --external-sources .ci/run
sources -name '*.py' | xargs ruff check --target-version py315 --no-cache --quiet --select E4,E7,E9,F
# Scripts that are not part of a test or a measurement must annotate their functions, because mypy checks only those.
sources -name '*.py' -not -path '*tests/*' -not -path 'deploy/kubernetes/*' -not -path benches/protocols.py |
	xargs ruff check --target-version py315 --no-cache --quiet --select ANN0,ANN2
sources -name '*.py' -not -name conftest.py | xargs mypy --config-file .config/mypy.ini
