//! Tests that a real Alertmanager and a node route alerts identically, using a few thousand label sets and random
//! routing trees.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use pharos_test_skip::installed;
use serde_json::{Value, json};

use super::Peer;
use crate::command_line::text;
use crate::harness::{NO_SCRAPES, Node, binary, eventually, free_port, send};

const TREES: u64 = 6;
const TREES_IN_LONG_RUN: u64 = 25;
const LABEL_SETS: usize = 1000;
/// The number of label sets per tree that are also checked on the command line.
const BY_COMMAND: usize = 3;

const NAMES: [&str; 5] = ["alertname", "job", "severity", "team", "zone_1"];
const VALUES: [&str; 10] = ["a", "b", "ab", "a b", "\"q\"", "ü", "x\\y", "1.5", "a\nb", "A"];
const PATTERNS: [&str; 9] = ["a|b", "a.*", ".+", ".*", "", "(a|x).?", "[^a]+", "\\w+", "(?i)A"];

/// A random number generator that gives the same sequence on every machine.
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn of<'a>(&mut self, texts: &[&'a str]) -> &'a str {
        texts[self.below(texts.len())]
    }

    fn labels(&mut self) -> BTreeMap<&'static str, &'static str> {
        let mut labels = BTreeMap::from([("alertname", self.of(&VALUES))]);
        for name in &NAMES[1..] {
            if self.below(3) > 0 {
                labels.insert(name, self.of(&VALUES));
            }
        }
        labels
    }

    /// Generates a matcher such as `name="value"`, with one of the four operators.
    fn matcher(&mut self) -> String {
        let name = self.of(&NAMES);
        match self.below(4) {
            0 => format!("{name}={}", quoted(self.of(&VALUES))),
            1 => format!("{name} != {}", quoted(self.of(&VALUES))),
            2 => format!("{name}=~{}", quoted(self.of(&PATTERNS))),
            _ => format!("{name}!~{}", quoted(self.of(&PATTERNS))),
        }
    }

    fn route(&mut self, depth: usize) -> Value {
        let mut route = json!({"continue": self.below(3) == 0});
        if self.below(4) > 0 {
            route["receiver"] = json!(format!("r{}", self.below(10)));
        }
        match self.below(4) {
            0 => {
                route["match"] = json!({ self.of(&NAMES): self.of(&VALUES) });
                route["match_re"] = json!({ self.of(&NAMES): self.of(&PATTERNS) });
            }
            1 => route["matchers"] = json!([format!("{{{},{}}}", self.matcher(), self.matcher())]),
            _ => route["matchers"] = (0..=self.below(2)).map(|_| self.matcher()).collect(),
        }
        route["routes"] = self.routes(depth);
        route
    }

    fn routes(&mut self, depth: usize) -> Value {
        let routes = if depth == 0 { 0 } else { self.below(5) };
        (0..routes).map(|_| self.route(depth - 1)).collect()
    }

    /// Generates a configuration as JSON, which is valid YAML.
    fn config(&mut self) -> String {
        let receivers: Vec<_> = (0..10).map(|at| json!({"name": format!("r{at}")})).collect();
        let route = json!({"receiver": "r0", "routes": [self.route(2), self.route(2), self.route(2), self.route(2)]});
        json!({"route": route, "receivers": receivers}).to_string()
    }
}

fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

/// Returns the receivers of each alert, keyed by its labels.
fn receivers(address: &str) -> BTreeMap<String, Value> {
    let (status, body) = send("GET /api/v2/alerts HTTP/1.1", address, &[], b"").unwrap();
    assert_eq!(status, 200, "{body}");
    let alerts: Vec<Value> = serde_json::from_str(&body).unwrap();
    alerts.into_iter().map(|alert| (alert["labels"].to_string(), alert["receivers"].clone())).collect()
}

fn start(config: &Path) -> (Peer, Node) {
    let port = free_port();
    let real = Peer::start(
        Command::new("prometheus-alertmanager")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.path={}", config.with_extension("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .arg("--cluster.listen-address="),
        port,
    );
    let file = format!("--alertmanager.config.file={}", config.display());
    let node = Node::start(NO_SCRAPES, &[&file, "--web.enable-lifecycle"]);
    eventually("the Alertmanager answers", || real.get("/-/ready").is_some_and(|(status, _)| status == 200));
    (real, node)
}

#[test]
fn a_node_routes_as_an_alertmanager() {
    if !installed("prometheus-alertmanager") || !installed("amtool") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("alertmanager.yml");
    std::fs::write(&config, Rng(0).config()).unwrap();
    let (real, node) = start(&config);
    let mut dice = Rng(1);
    let label_sets: Vec<_> = (0..LABEL_SETS).map(|_| dice.labels()).collect();
    let alerts = label_sets.iter().map(|labels| json!({"labels": labels, "endsAt": "2099-01-01T00:00:00Z"}));
    let alerts = Value::from_iter(alerts).to_string();
    for address in [&real.address, &node.address] {
        let headers = [("content-type", "application/json")];
        let (status, response) = send("POST /api/v2/alerts HTTP/1.1", address, &headers, alerts.as_bytes()).unwrap();
        assert_eq!(status, 200, "{response}");
    }
    let trees = if std::env::var_os("PHAROS_LONG_TESTS").is_some() { TREES_IN_LONG_RUN } else { TREES };
    for tree in 0..trees {
        std::fs::write(&config, Rng(tree).config()).unwrap();
        for address in [&real.address, &node.address] {
            let (status, response) = send("POST /-/reload HTTP/1.1", address, &[], b"").unwrap();
            assert_eq!(status, 200, "tree {tree}: {response}");
        }
        let expected = receivers(&real.address);
        let found = receivers(&node.address);
        assert!(expected.len() > LABEL_SETS / 2);
        for (labels, expected) in &expected {
            assert_eq!(found.get(labels), Some(expected), "tree {tree}, {labels}");
        }
        assert_eq!(found.len(), expected.len());
        commands_agree(&config, &label_sets[tree as usize * BY_COMMAND..][..BY_COMMAND]);
    }
}

fn commands_agree(config: &Path, label_sets: &[BTreeMap<&str, &str>]) {
    let file = format!("--config.file={}", config.display());
    let agree = |arguments: &[String]| {
        let printed = |mut command: Command| {
            let output = command.args(["config", "routes"]).args(arguments).arg(&file).output().unwrap();
            // The real amtool draws its tree with no-break spaces, which look like ordinary ones.
            (text(&output.stdout).replace('\u{a0}', " "), output.status.code())
        };
        let mut own = binary();
        std::os::unix::process::CommandExt::arg0(&mut own, "amtool");
        assert_eq!(
            printed(own),
            printed(Command::new("amtool")),
            "{arguments:?} {}",
            std::fs::read_to_string(config).unwrap()
        );
    };
    agree(&["show".to_owned()]);
    for labels in label_sets {
        let labels = labels.iter().map(|(name, value)| format!("{name}={}", quoted(value)));
        agree(&["test".to_owned(), "--tree".to_owned()].into_iter().chain(labels).collect::<Vec<_>>());
    }
}
