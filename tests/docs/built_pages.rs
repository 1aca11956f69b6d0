//! Checks that `ui/dist` matches a build of `ui/src`, and that the web UI passes its type checker, linter and tests.

use std::process::Command;

use pharos_test_skip::{installed, skip};

use crate::sources::root;

#[test]
fn the_web_pages_are_built_from_their_sources() {
    let folder = root().join("ui");
    if !installed("npm") {
        return;
    }
    if !folder.join("node_modules").exists() {
        return skip("the packages of ui/ are not installed");
    }
    let output = Command::new("npm").args(["run", "--silent", "check"]).current_dir(&folder).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}
