//! Checks the tables with random objects that `testdata/generate.py` has made from the CRD schemas.
//! `PHAROS_OPERATOR_OBJECTS` names another file of objects.

use std::collections::BTreeMap;

use super::*;
use crate::convert::Objects;

/// What only a trusted namespace can have in its configuration.
const PRIVILEGED: [&str; 4] = ["_file: \"/", "files: [\"", "proxy_from_environment: true", "Ec2SdConfig"];

#[test]
fn every_field_of_the_schemas_has_a_key_and_none_gives_privileges() {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/generated.json");
    let text = std::fs::read_to_string(std::env::var("PHAROS_OPERATOR_OBJECTS").as_deref().unwrap_or(default)).unwrap();
    let mut objects = Objects::default();
    objects.add(&serde_json::from_str(&text).unwrap());
    let trusting = Policy { trusted_namespaces: ["*".to_owned()].into(), ..Policy::default() };
    let mut accepted = BTreeMap::<Kind, usize>::new();
    for (id, object) in objects.sorted() {
        let [trusted, untrusted] = [&trusting, &Policy::default()]
            .map(|policy| translate(policy, id.kind, object, &TenantId::anonymous(), &objects.sources));
        assert_eq!(trusted.ignored, [""; 0], "{id}");
        let problem = trusted.outcome.as_ref().err().or(trusted.unavailable.values().next()).map(Rejection::to_string);
        println!("{id}: {}", problem.as_deref().unwrap_or("accepted"));
        match problem {
            Some(text) => {
                assert!(!text.contains("unknown field") && !text.contains("not found in type"), "{id}: {text}")
            }
            None => *accepted.entry(id.kind).or_default() += 1,
        }
        let output = format!("{:?}", untrusted.outcome.ok());
        assert_eq!(PRIVILEGED.into_iter().find(|setting| output.contains(setting)), None, "{id}");
    }
    assert_eq!(accepted.len(), Kind::SELECTABLE.len(), "{accepted:?}");
}
