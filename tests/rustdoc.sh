#!/usr/bin/env bash
# Runs rustdoc for `make verify`, which needs the warnings but not the pages.
# rustdoc merges each crate into one search index, one crate at a time, and that takes far longer than checking the comments.
# The flag that omits the index is unstable. Only rustdoc is allowed unstable flags, so the dependencies are not rebuilt.
RUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --merge=none "$@"
