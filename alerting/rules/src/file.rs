//! The YAML schema of a rule file.

use std::collections::BTreeMap;

use pharos_yaml::decode::{Located, Milliseconds, section};

section! {
    /// A rule file.
    struct File as "rulefmt.RuleGroups" {
        "groups" groups: Vec<Located<Group>>,
    }
}

section! {
    /// A rule file that may name its namespace, as mimirtool's do.
    struct NamespacedFile as "rulefmt.RuleGroups" {
        "namespace" namespace: String,
        "groups" groups: Vec<Located<UploadedGroup>>,
    }
}

section! {
    struct Group as "rulefmt.RuleGroup" {
        "name" name: String,
        "interval" interval: Milliseconds,
        "query_offset" query_offset: Option<Milliseconds>,
        "limit" limit: i64,
        "rules" rules: Vec<Rule>,
        "labels" labels: BTreeMap<String, String>,
    }
}

section! {
    /// A group of the ruler API, which has Mimir's keys in addition to those of a rule file.
    struct UploadedGroup as "rulefmt.RuleGroup" {
        "name" name: String,
        "interval" interval: Milliseconds,
        "query_offset" query_offset: Option<Milliseconds>,
        "limit" limit: i64,
        "rules" rules: Vec<Rule>,
        "labels" labels: BTreeMap<String, String>,
        "source_tenants" source_tenants: Vec<String>,
        "evaluation_delay" evaluation_delay: Option<Milliseconds>,
        "align_evaluation_time_on_interval" is_aligned: Option<bool>,
    }
}

section! {
    struct Rule as "rulefmt.Rule" {
        "record" record: Located<String>,
        "alert" alert: Located<String>,
        "expr" expr: Located<String>,
        "for" hold: Milliseconds,
        "keep_firing_for" keep_firing_for: Milliseconds,
        "labels" labels: BTreeMap<String, String>,
        "annotations" annotations: BTreeMap<String, String>,
        "metadata" metadata: Option<Located<Metadata>>,
    }
}

section! {
    struct Metadata as "metadata.Metadata" {
        "type" metric_type: Located<String>,
        "unit" unit: String,
        "help" help: String,
    }
}
