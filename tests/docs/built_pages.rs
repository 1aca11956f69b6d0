//! Checks that `ui/dist` matches a build of `ui/src`, and that the web UI passes its type checker, linter and tests.

use std::io::Write as _;
use std::process::Command;

use crate::sources::root;

#[test]
fn the_web_pages_are_built_from_their_sources() {
    let folder = root().join("ui");
    let mut check = Command::new("npm");
    check.args(["run", "--silent", "check"]).current_dir(&folder);
    let (true, Ok(output)) = (folder.join("node_modules").exists(), check.output()) else {
        let _ = writeln!(std::io::stderr(), "skipped: building the web pages needs Node.js, and `npm ci` in ui/");
        return;
    };
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}
