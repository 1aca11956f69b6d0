use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::command::{Command, CommandResult};
use super::super::state::State;
use super::*;

fn write(expected: u64, keep_until_ms: i64, content: &str) -> SilenceWrite {
    SilenceWrite { expected, keep_until_ms, content: content.to_owned() }
}

fn command<const N: usize>(writes: [(&str, SilenceWrite); N], forget_before_ms: i64) -> Command {
    let writes = writes.into_iter().map(|(id, write)| (id.to_owned(), write)).collect();
    Command::WriteSilences { writes, forget_before_ms }
}

fn conflict(id: &str, current: u64) -> CommandResult {
    CommandResult::SilenceWrittenMeanwhile { id: id.to_owned(), current }
}

fn shown(state: &State) -> String {
    let one = |(id, silence): (&str, &SilenceText)| format!("{id}{}={}", silence.version, silence.content);
    state.silences.iter().map(one).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn refused(state: &mut State, command: Command, reason: &str) {
    match state.apply_command(command) {
        CommandResult::Refused(why) => assert!(why.contains(reason), "{why}"),
        other => panic!("expected a refusal, not {other:?}"),
    }
}

#[test]
fn several_are_written_at_once_or_none() {
    let mut state = State::default();
    assert_eq!(
        state.apply_command(command([("a", write(0, 10, "x")), ("b", write(0, 10, "y"))], 0)),
        CommandResult::Done
    );
    assert_eq!(state.apply_command(command([("a", write(1, 10, "z")), ("b", write(2, 10, "z"))], 0)), conflict("b", 1));
    assert_eq!(state.apply_command(command([("c", write(1, 10, "z"))], 0)), conflict("c", 0));
    assert_eq!(shown(&state), "a1=x b1=y");
    assert_eq!(
        state.apply_command(command([("a", write(1, 10, "z")), ("c", write(0, 10, "w"))], 0)),
        CommandResult::Done
    );
    assert_eq!(shown(&state), "a2=z b1=y c1=w");
}

#[test]
fn a_silence_is_forgotten_with_the_first_change_after_its_time() {
    let mut state = State::default();
    state.apply_command(command([("a", write(0, 10, "x")), ("b", write(0, 20, "y"))], 0));
    state.apply_command(command([("c", write(0, 30, "z"))], 10));
    assert_eq!(shown(&state), "a1=x b1=y c1=z", "kept until then, that moment too");
    refused(&mut state, command([("d", write(0, 10, "w"))], 11), "forgotten at once");
    assert_eq!(state.silences.len(), 3, "what is refused forgets nothing");
    state.apply_command(command([("d", write(0, 30, "w"))], 11));
    assert_eq!(shown(&state), "b1=y c1=z d1=w");
}

#[test]
fn silences_are_bounded_in_number_and_size() {
    let mut state = State::default();
    let big = "x".repeat(SILENCE_BYTES_MAX);
    refused(&mut state, command([("a", write(0, 1, &(big.clone() + "x")))], 0), "the limit is 32768");
    refused(&mut state, command([("", write(0, 1, ""))], 0), "1 to 64 bytes");
    let many = (0..=SILENCE_WRITES_MAX).map(|at| (at.to_string(), write(0, 1, ""))).collect();
    refused(&mut state, Command::WriteSilences { writes: many, forget_before_ms: 0 }, "written at once");
    for at in 0..SILENCES_BYTES_MAX / SILENCE_BYTES_MAX - 1 {
        assert_eq!(state.apply_command(command([(&format!("big{at}"), write(0, 1, &big))], 0)), CommandResult::Done);
    }
    refused(&mut state, command([("a", write(0, 2, &big)), ("b", write(0, 2, &big))], 0), "the limit is 16777216");
    assert_eq!(
        state.apply_command(command([("a", write(0, 2, &big)), ("b", write(0, 2, &big))], 2)),
        CommandResult::Done
    );

    let small = |at: usize| (at.to_string(), write(0, 2, "").written());
    std::sync::Arc::make_mut(&mut state.silences).extend((2..SILENCES_MAX).map(small));
    refused(&mut state, command([("one.more", write(0, 2, ""))], 0), "there are 10000 silences");
    assert_eq!(
        state.apply_command(command([("a", write(1, 2, ""))], 0)),
        CommandResult::Done,
        "one that is there can be changed"
    );
}

#[test]
fn a_write_copies_few_of_the_other_silences() {
    let silence = |at: usize| (format!("{:02x}-{at}", at % 256), write(0, 10, "x").written());
    let before = Silences::from((0..SILENCES_MAX).map(silence).collect::<BTreeMap<_, _>>());
    let mut after = before.clone();
    after.write([("ff-new".to_owned(), write(0, 10, "y"))].into(), 10);
    assert_eq!(after.unshared_ids(&before).count(), SILENCES_MAX / 256 + 1);
    assert_eq!(after.changed_since(&before), ["ff-new"].into());
}

/// A fixture of metadata with silences, as written since protocol version 4.
const KEPT: &str = include_str!("../../../testdata/metadata-protocol-4.json");

#[test]
fn kept_metadata_with_silences_is_read_and_written_as_it_is() {
    let state = State::from_json(KEPT.trim_end().as_bytes()).unwrap();
    assert_eq!(state.silences.get("5c3a9f2e-6a0e-4f0b-9d52-0b8c1f6e7a11").unwrap().version, 2);
    assert_eq!(String::from_utf8(state.to_json().to_vec()).unwrap(), KEPT.trim_end());
    let broken = KEPT.replace(r#""version":2,"keep"#, r#""version":0,"keep"#);
    assert!(State::from_json(broken.as_bytes()).unwrap_err().to_string().contains("has version 0"));
}

#[test]
fn metadata_without_silences_is_as_older_nodes_have_it() {
    assert!(!String::from_utf8(State::default().to_json().to_vec()).unwrap().contains("silences"));
}

proptest! {
    #[test]
    fn the_shards_agree_with_a_plain_map(
        commands in proptest::collection::vec(
            (proptest::collection::btree_map("[abé]{1,3}", (0..20i64, "[xy]{0,2}"), 0..4), 0..10i64),
            0..30,
        )
    ) {
        let mut silences = Silences::default();
        let mut plain = BTreeMap::<String, SilenceText>::new();
        for (writes, forget_before_ms) in commands {
            let (before, plain_before) = (silences.clone(), plain.clone());
            let writes = writes.into_iter().map(|(id, (until, content))| (id, write(0, until, &content)));
            let writes: BTreeMap<_, _> = writes.collect();
            silences.write(writes.clone(), forget_before_ms);
            plain.retain(|_, silence| silence.keep_until_ms >= forget_before_ms);
            plain.extend(writes.into_iter().map(|(id, write)| (id, write.written())));

            prop_assert_eq!(serde_json::to_string(&silences).unwrap(), serde_json::to_string(&plain).unwrap());
            let bytes: usize = plain.iter().map(|(id, silence)| id.len() + silence.content.len()).sum();
            prop_assert_eq!((silences.len(), silences.bytes()), (plain.len(), bytes));
            let ids = plain.keys().chain(plain_before.keys()).map(String::as_str);
            let changed: BTreeSet<_> = ids.filter(|id| plain.get(*id) != plain_before.get(*id)).collect();
            prop_assert_eq!(silences.changed_since(&before), changed);
        }
    }

    /// Repeating any write changes nothing, and the resulting state can be read back.
    #[test]
    fn a_repeated_change_succeeds_once(
        commands in proptest::collection::vec(
            (proptest::collection::btree_map("[abc]", (0..3u64, 0..20i64, "[xy]"), 0..3), 0..20i64),
            0..40,
        )
    ) {
        let mut state = State::default();
        for (writes, forget_before_ms) in commands {
            let write = |(id, (expected, until, content)): (String, (u64, i64, String))| (id, write(expected, until, &content));
            let writes = writes.into_iter().map(write).collect();
            let command = Command::WriteSilences { writes, forget_before_ms };
            let first = state.apply_command(command.clone());
            let after = state.clone();
            prop_assert_eq!(state.apply_command(command), first);
            prop_assert_eq!(&state, &after);
            prop_assert_eq!(&State::from_json(&state.to_json()).unwrap(), &after);
        }
    }
}
