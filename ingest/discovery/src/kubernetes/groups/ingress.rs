//! The `ingress` role: one target for each path of each host, for blackbox probing.

use pharos_config::TargetGroup;

use super::super::labels::MetaLabels;
use super::super::object::{Ingress, IngressRule};
use super::{Reader, add, empty};

pub(super) fn group(ingress: &Ingress, reader: &Reader<'_>) -> TargetGroup {
    let meta = &ingress.metadata;
    let mut group = empty("ingress", &meta.key());

    let mut labels = MetaLabels::default();
    labels.set("namespace", &meta.namespace);
    labels.set_if("ingress_class_name", ingress.spec.ingress_class_name.as_deref());
    labels.object("ingress", meta);
    reader.attach_namespace(&mut labels, &meta.namespace);
    group.common = labels.build();

    for rule in &ingress.spec.rules {
        let is_secure = ingress.spec.tls.iter().flat_map(|tls| &tls.hosts).any(|pattern| covers(pattern, &rule.host));
        for path in paths(rule) {
            let mut target = MetaLabels::default();
            target.set("ingress_scheme", if is_secure { "https" } else { "http" });
            target.set("ingress_host", &rule.host);
            target.set("ingress_path", path);
            add(&mut group, rule.host.to_string(), &target);
        }
    }

    group
}

/// Returns the paths of a rule. A rule without `http` matches all paths, and one with an empty list matches none.
fn paths(rule: &IngressRule) -> Vec<&str> {
    match &rule.http {
        None => vec!["/"],
        Some(http) => http.paths.iter().map(|path| if path.path.is_empty() { "/" } else { &*path.path }).collect(),
    }
}

/// Returns whether `host` matches `pattern`, in which a leading `*` stands for exactly one DNS label.
fn covers(pattern: &str, host: &str) -> bool {
    let below = |text: &str| text.split_once('.').map(|(_, rest)| rest.to_owned());
    pattern == host || (pattern.split('.').next() == Some("*") && below(pattern) == below(host))
}

#[cfg(test)]
mod tests {
    use super::covers;

    #[test]
    fn a_star_is_one_part_of_a_host() {
        for (pattern, host, expected) in [
            ("a.b", "a.b", true),
            ("*.b", "a.b", true),
            ("*.b", "x.a.b", false),
            ("*.b", "b", false),
            ("*", "b", true),
            ("*.b", "", false),
            ("", "", true),
            ("a.b", "c.b", false),
        ] {
            assert_eq!(covers(pattern, host), expected, "{pattern} {host}");
        }
    }
}
