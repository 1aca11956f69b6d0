//! Runs the commands of the README and the manual as a user would type them.
//!
//! Commands that read files or query a node are executed, in a directory with the files that they name and with a test
//! node in place of `localhost:9090`. For commands that start servers or remove nodes, only the flags are checked, by
//! making the binary parse them and print its help. A YAML block whose first line is a comment with a path becomes that
//! file for its page.

use std::fs;
use std::path::Path;
use std::process::Command;

use pharos_test_skip::installed;

use super::sources::{files, root};
use super::walkthroughs;
use crate::harness::{BINARY, Node};
use crate::import::import;

/// The commands that are only parsed, because a standalone node cannot execute them or because they keep running.
const READ_ONLY: [&str; 13] = [
    "pharos kubernetes",
    "pharos server",
    "pharos alertmanager",
    "cluster join-token",
    "cluster drain",
    "cluster undrain",
    "cluster remove",
    "cluster recover",
    "cluster rebalance",
    "config rollback",
    "tenant delete",
    "--version",
    "node-1",
];

/// The pages of the manual that need no command of their own: the index, the runbooks and two generated tables.
const WITHOUT_TASK: [&str; 4] = ["README.md", "alerts.md", "flags.md", "metrics.md"];

const CONFIG: &str = "rule_files: [rules/*.yml]\nscrape_configs: [{job_name: node, static_configs: []}]\n";
const FILES: [(&str, &str); 11] = [
    ("auth.yml", "mode: report\n"),
    ("prometheus.yml", CONFIG),
    ("limits.yml", "default: {series_limit: 100000}\n"),
    ("alertmanager.yml", "route: {receiver: none}\nreceivers: [{name: none}]\n"),
    ("retention.yml", "retention: [{tenant: team-a, keep: 90d}]\n"),
    ("web.yml", "basic_auth_users: {}\n"),
    ("client.yml", "{}\n"),
    ("objects.yaml", "{kind: List, items: []}\n"),
    ("old.yml", "groups: []\n"),
    ("my.test", "load 1m\n  x 1 2\n\neval instant at 1m x\n  x 2\n"),
    ("tests/demo.yml", "rule_files: [../rules/demo.yml]\ntests: []\n"),
];

/// Returns the commands in the code blocks of a page, with continuation lines joined.
fn commands(page: &str) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    let mut fenced = false;
    let mut goes_on = false;
    for line in page.lines() {
        fenced ^= line.starts_with("```");
        let Some(text) = line.strip_prefix("    ").or(fenced.then_some(line)) else { continue };
        let text = text.trim();
        let (part, more) = text.strip_suffix('\\').map_or((text, false), |part| (part, true));
        match commands.last_mut().filter(|_| goes_on) {
            Some(command) => command.push_str(part),
            None => commands.push(part.to_owned()),
        }
        goes_on = more;
    }
    commands.retain(|command| ["pharos ", "amtool ", "curl "].iter().any(|program| command.starts_with(program)));
    commands
}

fn prepare(folder: &Path, page: &str) {
    for name in ["rules", "tests", "deploy"] {
        fs::create_dir(folder.join(name)).unwrap();
    }
    for (name, text) in FILES {
        fs::write(folder.join(name), text).unwrap();
    }
    fs::copy(root().join("deploy/rules.yml"), folder.join("rules/demo.yml")).unwrap();
    for name in ["deploy/pharos-alerts.yml", "deploy/pharos-alerts.test.yml"] {
        fs::copy(root().join(name), folder.join(name)).unwrap();
    }
    for block in page.split("```yaml\n# ").skip(1).filter_map(|rest| rest.split("```").next()) {
        let (name, text) = block.split_once('\n').expect("the comment ends");
        fs::write(folder.join(name), text).unwrap();
    }
    let block = folder.join("prometheus/01HF8Q2ZZZ000000000000TEST");
    fs::create_dir_all(block.join("chunks")).unwrap();
    for name in ["meta.json", "index", "tombstones", "chunks/000001"] {
        fs::copy(root().join("storage/tsdb-block/testdata/encodings").join(name), block.join(name)).unwrap();
    }
    fs::create_dir(folder.join("bin")).unwrap();
    for name in ["pharos", "amtool"] {
        std::os::unix::fs::symlink(BINARY, folder.join("bin").join(name)).unwrap();
    }
}

/// Returns the command to run in place of a documented one, or `None` if it concerns other machines.
fn runnable(command: &str, node: &Node) -> Option<String> {
    let address = &node.address;
    let data = node.folder.join("data");
    let command = command.split(" # ").next().unwrap_or_default().trim_end();
    let own = command.replace("localhost:9090", address).replace("/var/lib/prometheus", "prometheus");
    let own = if own.starts_with("pharos store") { own.replace("./data", &data.display().to_string()) } else { own };
    let is_elsewhere = own.replace(&format!("http://{address}"), "").contains("://");
    if is_elsewhere || READ_ONLY.iter().any(|part| command.contains(part)) {
        return command.starts_with("pharos ").then(|| format!("{command} --help"));
    }
    let url = format!("http://{address}");
    Some(match own.split(' ').nth(1) {
        Some("cluster") if !own.contains("--url") => format!("{own} --url={url}"),
        Some("store") if own.contains(" retention") && !own.contains("--url") => format!("{own} --url={url}"),
        Some("check") if own.ends_with(" healthy") => format!("{own} --url={url}"),
        Some("alert" | "silence") if !own.contains("--alertmanager.url") => format!("{own} --alertmanager.url={url}"),
        _ if own.starts_with("curl ") => own.replacen("curl ", "curl --fail --silent --show-error ", 1),
        _ => own,
    })
}

#[test]
fn commands_of_the_manual_work() {
    let folder = tempfile::tempdir().unwrap();
    prepare(folder.path(), "");
    let alertmanager = format!("--alertmanager.config.file={}", folder.path().join("alertmanager.yml").display());
    // A command writes a current sample, after which the default retention would delete the imported block.
    let retention = "--storage.tsdb.retention.time=100y";
    let node =
        Node::start("global: {}\n", &["--web.enable-admin-api", "--web.enable-lifecycle", retention, &alertmanager]);
    // Import blocks, so that there are data files.
    assert!(import(&folder.path().join("prometheus"), &node, &[]).status.success());
    let has_curl = installed("curl");
    let path = format!("{}:{}", folder.path().join("bin").display(), std::env::var("PATH").unwrap());
    let mut count = 0;
    let mut failed = String::new();
    for page in [vec![root().join("README.md")], files(&root().join("docs/manual"), "md")].concat() {
        let text = fs::read_to_string(&page).unwrap();
        let name = page.file_name().and_then(|name| name.to_str()).unwrap();
        let is_walkthrough = walkthroughs::PAGES.contains(&name);
        let commands = commands(&if is_walkthrough { walkthroughs::split(&text).1 } else { text.clone() });
        let is_executed = |command: &String| runnable(command, &node).is_some_and(|typed| !typed.ends_with(" --help"));
        if !is_walkthrough && !WITHOUT_TASK.contains(&name) && !commands.iter().any(is_executed) {
            failed.push_str(&format!("{}: no command of this page is executed\n", page.display()));
        }
        let folder = tempfile::tempdir().unwrap();
        prepare(folder.path(), &text);
        for command in commands.iter().filter(|command| has_curl || !command.starts_with("curl ")) {
            let Some(typed) = runnable(command, &node) else { continue };
            let output = Command::new("sh")
                .args(["-c", &typed])
                .current_dir(folder.path())
                .env("PATH", &path)
                .env("HOME", folder.path())
                .output()
                .unwrap();
            count += 1;
            if !output.status.success() {
                let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
                failed.push_str(&format!("{}: {command}\n{}\n", page.display(), printed.concat()));
            }
        }
    }
    assert!(failed.is_empty(), "{failed}");
    assert!(count > 30, "this test finds only {count} commands");
}
