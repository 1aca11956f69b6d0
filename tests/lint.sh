#!/usr/bin/env bash
# Lints the Python and shell scripts. `make verify` runs it.
set -euo pipefail
cd "$(dirname "$0")/.."
. tests/skip.sh
skip_without "script lints" ruff shellcheck
folders=(benches deploy jepsen tests)
ruff check --no-cache --quiet --select E4,E7,E9,F "${folders[@]}"
find "${folders[@]}" -name '*.sh' -not -path '*/target/*' -exec shellcheck --severity=warning --external-sources .ci/run {} +
