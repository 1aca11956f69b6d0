use crate::meta::TenantChange;
use crate::meta::command::Command;
use crate::meta::state::State;

/// Returns a state with manifests of the tenants `a` and `b`, and the commands that begin and finish deleting `a`.
fn kept() -> (State, Command, Command) {
    let lines: Vec<_> = include_str!("protocol-7.jsonl").lines().collect();
    let command = |at: usize| serde_json::from_str::<Command>(lines[at]).unwrap();
    (State::from_json(lines[0].as_bytes()).unwrap(), command(1), command(2))
}

fn commit(state: &mut State, version: u64) -> bool {
    let tenant = "a".to_owned();
    let object = "new".to_owned();
    !state.apply_command(Command::AdoptManifest { partition: 0, tenant, expected: 0, version, object }).is_rejection()
}

fn configure(state: &mut State, at_ms: i64) -> bool {
    let change = TenantChange::PutAlertmanager("config".into());
    !state.apply_command(Command::ChangeTenant { tenant: "a".to_owned(), change, at_ms }).is_rejection()
}

fn contents(state: &State) -> Vec<&'static str> {
    let json = String::from_utf8(state.to_json().to_vec()).unwrap();
    ["old", "other", "new", "config"].into_iter().filter(|text| json.contains(&format!("\"{text}\""))).collect()
}

#[test]
fn a_deletion_fences_earlier_writers_and_its_duplicates_spare_the_next_tenant() {
    let (mut state, begin, finish) = kept();
    assert!(configure(&mut state, 9000));
    state.apply_command(begin.clone());
    assert!(!commit(&mut state, 5001) && !configure(&mut state, 9000));
    assert_eq!(contents(&state), ["other"]);

    state.apply_command(finish.clone());
    assert!(!commit(&mut state, 1) && commit(&mut state, 5001) && configure(&mut state, 9000));
    let mut state = State::from_json(&state.to_json()).unwrap();
    state.apply_command(begin);
    state.apply_command(finish);
    assert_eq!(contents(&state), ["other", "new", "config"]);
}

#[test]
fn metadata_that_missed_a_deletion_loses_only_older_documents() {
    for (configured_ms, expected) in [(4000, &["other"][..]), (6000, &["other", "config"][..])] {
        let (mut state, _, finish) = kept();
        assert!(configure(&mut state, configured_ms));
        state.apply_command(finish);
        assert_eq!(contents(&state), expected);
    }
}
