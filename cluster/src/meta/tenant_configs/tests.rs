use super::*;
use crate::meta::command::CommandResult;
use crate::meta::state::State;

fn put(configs: &mut TenantConfigs, tenant: usize, name: &str, bytes: usize, groups_max: Option<usize>) -> bool {
    let group =
        StoredGroup { interval_ms: 1, content: "x".repeat(bytes).into(), default_delay_ms: 0, author: String::new() };
    let change = TenantChange::PutGroup { namespace: "n".to_owned(), name: name.to_owned(), group, groups_max };
    configs.change(tenant.to_string(), change, 1).is_ok()
}

#[test]
fn a_tenant_at_its_limit_can_replace_groups_but_not_add_any() {
    let mut configs = TenantConfigs::default();
    let written =
        [("a", 1), ("b", 1), ("a", 2), ("a", 2)].map(|(name, bytes)| put(&mut configs, 0, name, bytes, Some(1)));
    assert_eq!((written, configs.revision), ([true, false, true, true], 2));
}

#[test]
fn sizes_and_the_number_of_tenants_are_bounded() {
    let mut configs = TenantConfigs::default();
    let full = TENANT_BYTES_MAX - GROUP_OVERHEAD_BYTES;
    assert!(!put(&mut configs, 0, "a", full + 1, None));
    let accepted = (0..20).filter(|tenant| put(&mut configs, *tenant, "a", full, None)).count();
    assert_eq!(accepted, ALL_TENANTS_BYTES_MAX / TENANT_BYTES_MAX);
    assert_eq!((0..=TENANTS_MAX).filter(|tenant| put(&mut configs, *tenant, "a", 1, None)).count(), TENANTS_MAX);
}

#[test]
fn the_commands_of_protocol_version_7_lead_to_its_checkpoint() {
    let mut state = State::default();
    assert!(!String::from_utf8_lossy(&state.to_json()).contains("tenant_configs"));
    let (commands, checkpoint) = include_str!("protocol-7.jsonl").trim_end().rsplit_once('\n').unwrap();
    for command in commands.lines() {
        assert_eq!(state.apply_command(serde_json::from_str(command).unwrap()), CommandResult::Done, "{command}");
    }
    assert_eq!(State::from_json(checkpoint.as_bytes()).unwrap(), state);
    assert_eq!(State::from_json(&state.to_json()).unwrap(), state);
}

#[test]
fn the_revision_counts_each_silence_of_a_batch() {
    let mut configs = TenantConfigs::default();
    let writes =
        ["a", "b"].map(|id| (id.to_owned(), SilenceWrite { expected: 0, keep_until_ms: 1, content: id.into() }));
    configs.change("t".into(), TenantChange::WriteSilences { writes: writes.into(), forget_before_ms: 0 }, 1).unwrap();
    assert_eq!(configs.revision, 2);
}

#[test]
fn a_group_of_version_7_has_no_default_delay() {
    for (json, default_delay_ms) in [
        (r#"{"interval_ms":1,"content":"x"}"#, 0),
        (r#"{"interval_ms":1,"content":"x","default_delay_ms":60000}"#, 60_000),
    ] {
        let group = StoredGroup { interval_ms: 1, content: "x".into(), default_delay_ms, author: String::new() };
        assert_eq!(serde_json::from_str::<StoredGroup>(json).unwrap(), group);
        assert_eq!(serde_json::to_string(&group).unwrap(), json);
    }
}
