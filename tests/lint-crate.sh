#!/usr/bin/env bash
# Runs clippy and rustdoc on one of our crates, with warnings denied. `make verify` passes it to `cargo build` in place of the compiler.
#
# `cargo clippy` and `cargo doc` cannot use compiled dependencies. They type-check all of them again, which takes eight minutes on
# two cores. Under `cargo build`, the same tools get the dependencies that the tests have built.
set -euo pipefail
rustc="$1"
shift

# Cargo runs build scripts and asks the compiler about itself, so those calls produce their usual output.
case " $* " in
*" --crate-name build_script_build "*) exec clippy-driver "$rustc" "$@" -D warnings ;;
*" --out-dir "*) ;;
*) exec "$rustc" "$@" ;;
esac

shared_args=()
compiler_args=()
# Cargo gives the files of a program no suffix.
suffix=""
while [ $# -gt 0 ]; do
	case "$1" in
	--emit=*) ;;
	--out-dir) out_dir="$2" && shift ;;
	--crate-name) crate="$2" && shared_args+=("$1" "$2") && shift ;;
	-C)
		compiler_args+=("$1" "$2")
		[[ "$2" != extra-filename=* ]] || suffix="${2#*=}"
		shift
		;;
	# Our own libraries have only metadata here.
	pharos*=*.rlib) shared_args+=("${1%.rlib}.rmeta") ;;
	*) shared_args+=("$1") ;;
	esac
	shift
done

clippy-driver "$rustc" "${shared_args[@]}" "${compiler_args[@]}" --emit=dep-info,metadata --out-dir "$out_dir" -D warnings

case " ${shared_args[*]} " in
*" --test "* | *" --cfg test "*) ;;
*)
	# In a shared folder, rustdoc would spend most of its time on merging search indexes.
	pages="$(mktemp -d)"
	trap 'rm -r "$pages"' EXIT
	rustdoc "${shared_args[@]}" --document-private-items --out-dir "$pages" -D warnings
	;;
esac

# Cargo lints the crate again if one of the files in this list changes. Its paths are relative to the workspace.
sed --in-place '1s|$| tests/lint-crate.sh clippy.toml|' "$out_dir/$crate$suffix.d"

# Cargo skips an unchanged crate only if its output exists. The names differ from those of real builds.
case " ${shared_args[*]} " in
*" --crate-type lib "*) : >"$out_dir/lib$crate$suffix.rlib" ;;
*) : >"$out_dir/$crate$suffix" ;;
esac
