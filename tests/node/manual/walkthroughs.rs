//! Follows the two pages that lead from an empty directory to a notification.
//!
//! Their `sh` blocks run as typed, with the addresses of the test in place of the documented ones. The test itself
//! provides the programs that a page starts in the background: the node, the exporter and the receiver.

use std::fs;
use std::path::Path;
use std::process::Command;

use pharos_test_skip::installed;

use super::page;
use crate::harness::{BINARY, NO_SCRAPES, Node, eventually};
use crate::webhook::Webhook;

/// The pages whose `sh` blocks form one session.
pub const PAGES: [&str; 2] = ["tutorial.md", "multi-tenancy.md"];

/// Divides a page into its `sh` blocks and the remaining text.
pub fn split(page: &str) -> (String, String) {
    let mut parts = page.split("```sh\n");
    let mut script = String::new();
    let mut rest = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (block, text) = part.split_once("```").expect("the block ends");
        script.push_str(block);
        rest.push_str(text);
    }
    (script, rest)
}

/// Runs a script, except for the lines that start and stop background programs.
fn run(script: &str, folder: &Path) {
    let lines: Vec<&str> = script.lines().filter(|line| !line.ends_with("=$!") && !line.starts_with("kill ")).collect();
    let binaries = Path::new(BINARY).parent().unwrap();
    let output = Command::new("sh")
        .args(["-ec", &lines.join("\n")])
        .current_dir(folder)
        .env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()))
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
}

/// Returns the flags of a `pharos server` command that the harness does not set, with absolute paths.
fn flags(command: &str, folder: &Path) -> Vec<String> {
    let own = ["--config.file=", "--web.listen-address="];
    let flags = command.split(' ').filter(|word| word.starts_with("--"));
    flags
        .filter(|flag| !own.iter().any(|own| flag.starts_with(own)))
        .map(|flag| match flag.split_once("file=") {
            Some((name, file)) => format!("{name}file={}", folder.join(file).display()),
            None => flag.to_owned(),
        })
        .collect()
}

/// Runs the session of a page, with each documented address replaced, and returns its node.
fn follow(name: &str, addresses: &[(&str, &str)]) -> Node {
    // The files of the session name the node's address, so a first start has to choose it.
    let mut node = Node::start(NO_SCRAPES, &[]);
    let script = split(&page::read(name)).0.replace("\\\n", "").replace("localhost:9090", &node.address);
    let script = addresses.iter().fold(script, |script, (documented, own)| script.replace(documented, own));
    let (before, rest) = script.split_once("\npharos server ").expect("the page starts a node");
    let (command, after) = rest.split_once('\n').expect("the command ends");
    run(before, &node.folder);
    node.kill();
    fs::copy(node.folder.join("prometheus.yml"), node.folder.join("config.yml")).unwrap();
    node.arguments = flags(command, &node.folder);
    node.restart();
    run(after, &node.folder);
    node
}

#[test]
fn the_tutorial_ends_with_a_notification() {
    let mut exporter = Node::start(NO_SCRAPES, &[]);
    let receiver = Webhook::start();
    let node = follow(PAGES[0], &[("localhost:9101", &exporter.address), ("localhost:9199", &receiver.address)]);
    eventually("the exporter is scraped", || node.number("up", None) == Some(1.0));
    exporter.kill();
    receiver.wait_for("firing ExporterDown");
}

#[test]
fn the_example_of_a_tenant_ends_with_its_notification() {
    if !installed("curl") {
        return;
    }
    let receiver = Webhook::start();
    let node = follow(PAGES[1], &[("localhost:9199", &receiver.address)]);
    receiver.wait_for("firing QueueTooLong");
    assert_eq!(node.get("/api/v1/query?query=queue_length").0, 401);
}
