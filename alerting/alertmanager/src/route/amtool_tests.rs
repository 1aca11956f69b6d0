//! A differential test against the real `amtool`: for random routing trees and alerts, both must find the same
//! receivers.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use pharos_model::LabelSet;

use super::Tree;
use crate::config::Config;
use crate::matcher::Grammar;

/// The number of alerts for each of the [`TREES`] trees. `PHAROS_AMTOOL_ALERTS` overrides it.
const ALERTS: usize = 12;
const TREES: u64 = 8;

/// A local random number generator, so that a seed always produces the same cases.
struct Random(u64);

impl Random {
    fn roll(&mut self, sides: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % sides
    }

    fn one_of<'a>(&mut self, list: &[&'a str]) -> &'a str {
        list[self.roll(list.len())]
    }
}

const NAMES: [&str; 4] = ["team", "service", "severity", "env"];
const VALUES: [&str; 5] = ["a", "b", "ab", "a.b", ""];

fn matcher(random: &mut Random) -> String {
    let name = random.one_of(&NAMES);
    let written = [
        format!("{name}={}", random.one_of(&VALUES)),
        format!("{name} != \"{}\"", random.one_of(&VALUES)),
        format!("{{{name}=~\"{}\"}}", random.one_of(&["a|b", "a.*", ".+", "a\\\\.b", "(?i)A", ""])),
        format!("{name}!~{}", random.one_of(&["a.?", "[ab]+", "b$", ".*b"])),
        format!("{name}=~\"a.*\",{}!=b,", random.one_of(&NAMES)),
    ];
    written[random.roll(written.len())].clone()
}

fn routes(random: &mut Random, depth: usize, receivers: &mut usize, out: &mut String) {
    let pad = "  ".repeat(depth);
    for _ in 0..1 + random.roll(4) {
        *receivers += 1;
        writeln!(out, "{pad}- receiver: r{receivers}\n{pad}  continue: {}", random.roll(3) == 0).unwrap();
        match random.roll(4) {
            0 => writeln!(out, "{pad}  match: {{{}: {}}}", random.one_of(&NAMES), random.one_of(&["a", "b"])).unwrap(),
            1 => writeln!(out, "{pad}  match_re: {{{}: '{}'}}", random.one_of(&NAMES), random.one_of(&["a|b", "b*"]))
                .unwrap(),
            _ => {
                writeln!(out, "{pad}  matchers:").unwrap();
                (0..1 + random.roll(2)).for_each(|_| writeln!(out, "{pad}  - '{}'", matcher(random)).unwrap());
            }
        }
        if depth < 4 && random.roll(2) == 0 {
            writeln!(out, "{pad}  routes:").unwrap();
            routes(random, depth + 1, receivers, out);
        }
    }
}

fn config(random: &mut Random) -> String {
    let mut tree = String::new();
    let mut receivers = 0;
    routes(random, 1, &mut receivers, &mut tree);
    let names: String = (0..=receivers).map(|i| format!("- name: r{i}\n")).collect();
    format!("receivers:\n{names}route:\n  receiver: r0\n  routes:\n{tree}")
}

fn output_of_amtool(file: &Path, labels: &[(&str, &str)]) -> String {
    let pairs = labels.iter().map(|(name, value)| format!("{name}={value}"));
    let output = Command::new("amtool")
        .args(["config", "routes", "test"])
        .arg(format!("--config.file={}", file.display()))
        .args(pairs)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn alerts_go_where_the_alertmanager_sends_them() {
    if !pharos_test_skip::installed("amtool") {
        return;
    }
    let alerts = std::env::var("PHAROS_AMTOOL_ALERTS").ok().and_then(|text| text.parse().ok()).unwrap_or(ALERTS);
    let file = std::env::temp_dir().join(format!("pharos-routes-{}.yml", std::process::id()));
    for seed in 0..TREES {
        let mut random = Random(seed);
        let text = config(&mut random);
        std::fs::write(&file, &text).unwrap();
        let tree = Tree::new(&Config::parse(&text, Path::new(""), Grammar::Either).unwrap().route);
        for _ in 0..alerts {
            let labels = NAMES.map(|name| (name, random.one_of(&VALUES)));
            let expected = output_of_amtool(&file, &labels);
            let found: Vec<&str> =
                tree.find(&LabelSet::from_pairs(labels)).iter().map(|node| &*node.receiver).collect();
            assert_eq!(found.join(","), expected, "seed {seed}, {labels:?} in\n{text}");
        }
    }
    let _ = std::fs::remove_file(file);
}
