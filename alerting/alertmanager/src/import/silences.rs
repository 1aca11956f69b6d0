//! Reader for an Alertmanager's `silences` file.

use std::collections::BTreeMap;

use pharos_model::matcher::{MatchOp, Matcher};

use super::{Imported, Timestamp, rows};
use crate::matcher::matcher;
use crate::mute::silence::Silence;

#[derive(Clone, PartialEq, prost::Message)]
struct MeshEntry {
    #[prost(message, optional, tag = "1")]
    silence: Option<MeshSilence>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct MeshSilence {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, repeated, tag = "2")]
    matchers: Vec<SilenceMatcher>,
    #[prost(message, optional, tag = "3")]
    starts_at: Option<Timestamp>,
    #[prost(message, optional, tag = "4")]
    ends_at: Option<Timestamp>,
    #[prost(message, optional, tag = "5")]
    updated_at: Option<Timestamp>,
    /// Used by Alertmanager releases before 0.5, in which a silence could have several comments.
    #[prost(message, repeated, tag = "7")]
    comments: Vec<Comment>,
    #[prost(string, tag = "8")]
    created_by: String,
    #[prost(string, tag = "9")]
    comment: String,
    #[prost(btree_map = "string, string", tag = "10")]
    annotations: BTreeMap<String, String>,
    /// Alternative sets of matchers, of which any one must match. The first set is duplicated in `matchers`.
    #[prost(message, repeated, tag = "11")]
    matcher_sets: Vec<MatcherSet>,
    #[prost(message, repeated, tag = "12")]
    receiver_matcher_sets: Vec<MatcherSet>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Comment {
    #[prost(string, tag = "1")]
    author: String,
    #[prost(string, tag = "2")]
    comment: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct MatcherSet {
    #[prost(message, repeated, tag = "1")]
    matchers: Vec<SilenceMatcher>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct SilenceMatcher {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, tag = "3")]
    pattern: String,
}

/// Decodes the file and returns its silences, including expired ones.
pub fn read(bytes: &[u8]) -> Imported<Silence> {
    let Imported { items, mut left_out } = rows::read::<MeshEntry>(bytes);
    let mut silences = Vec::with_capacity(items.len());
    for stored in items.into_iter().map(|row| row.silence.unwrap_or_default()) {
        let id = stored.id.clone();
        match stored.read() {
            Ok(silence) => silences.push(silence),
            Err(reason) => left_out.push(format!("silence {id:?}: {reason}")),
        }
    }
    Imported { items: silences, left_out }
}

impl MeshSilence {
    fn read(mut self) -> Result<Silence, String> {
        if !self.receiver_matcher_sets.is_empty() {
            return Err("silences that apply only to some receivers are not supported".to_owned());
        }

        let matchers = match (self.matcher_sets.pop(), self.matcher_sets.is_empty()) {
            (None, _) => self.matchers,
            (Some(only), true) => only.matchers,
            (Some(_), false) => {
                return Err(
                    "silences with several sets of matchers are not supported: create one silence for each set"
                        .to_owned(),
                );
            }
        };
        if let Some(first) = self.comments.into_iter().next() {
            (self.created_by, self.comment) = (first.author, first.comment);
        }

        let time =
            |time: Option<Timestamp>, name| time.map(|time| time.ms()).ok_or_else(|| format!("it has no {name}"));
        Ok(Silence {
            id: self.id,
            matchers: matchers.into_iter().map(SilenceMatcher::read).collect::<Result<_, _>>()?,
            starts_at: time(self.starts_at, "start")?,
            ends_at: time(self.ends_at, "end")?,
            updated_at: time(self.updated_at, "time of its last change")?,
            created_by: self.created_by,
            comment: self.comment,
            annotations: self.annotations,
        })
    }
}

impl SilenceMatcher {
    fn read(self) -> Result<Matcher, String> {
        let Self { kind, name, pattern } = self;
        let op = match kind {
            0 => MatchOp::Equal,
            1 => MatchOp::Regex,
            2 => MatchOp::NotEqual,
            3 => MatchOp::NotRegex,
            other => return Err(format!("the matcher for {name:?} has the unknown type {other}")),
        };
        matcher(op, &name, &pattern).map_err(|error| format!("pattern {pattern:?}: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::matcher::display_all;
    use crate::mute::silence::SilenceState;

    /// Written by Debian's build of Alertmanager 0.25.
    const FIXTURE: &[u8] = include_bytes!("../../testdata/alertmanager-0.25/silences");
    const NOW: i64 = 1_798_084_000_000;

    #[test]
    fn silences_are_read_as_they_were() {
        let Imported { items, left_out } = read(FIXTURE);
        assert_eq!((items.len(), left_out.len()), (3, 0), "{left_out:?}");
        let find = |id: &str| items.iter().find(|silence| silence.id.starts_with(id)).unwrap();
        let active = find("de9208af-ab6e-4016-b45f-c43e3a653dcc");
        let matchers = r#"instance=~"db-.+",job="db",severity!="none",team!~"x|y""#;
        let mut shown = active.matchers.clone();
        crate::matcher::sort(&mut shown);
        assert_eq!(display_all(&shown), matchers);
        assert_eq!((&*active.created_by, &*active.comment), ("ann", "new disks\nfor \"db\" – Überlast"));
        assert_eq!((active.starts_at, active.ends_at), (1_798_083_285_758, 4_070_908_800_000));
        assert_eq!((active.updated_at, active.state(NOW)), (1_798_083_285_758, SilenceState::Active));
        assert_eq!(find("aed4f170").state(NOW), SilenceState::Pending);
        let ended = find("b9128e9a");
        assert_eq!((ended.state(NOW), ended.ends_at), (SilenceState::Expired, ended.updated_at));
    }

    #[test]
    fn a_file_that_is_cut_or_damaged_says_where_and_gives_the_rest() {
        let whole = read(FIXTURE).items;
        for end in 0..FIXTURE.len() {
            let Imported { items, left_out } = read(&FIXTURE[..end]);
            assert_eq!(items[..], whole[..items.len()]);
            assert!(left_out.len() <= 1);
        }
        let cut = read(&FIXTURE[..FIXTURE.len() - 1]);
        assert!(cut.left_out[0].starts_with("the file is cut off or damaged from byte "), "{:?}", cut.left_out);
        for at in 0..FIXTURE.len() {
            let mut bytes = FIXTURE.to_vec();
            bytes[at] ^= 0xff;
            let _ = read(&bytes);
        }
        assert_eq!(read(b"route: {receiver: all}\n").items, []);
        assert_eq!(read(b"route: {receiver: all}\n").left_out.len(), 1);
    }

    fn written(silence: MeshSilence) -> Vec<u8> {
        MeshEntry { silence: Some(silence) }.encode_length_delimited_to_vec()
    }

    fn stored() -> MeshSilence {
        let one = SilenceMatcher { kind: 0, name: "a".to_owned(), pattern: "b".to_owned() };
        let time = Some(Timestamp { seconds: 5, nanos: 7_000_000 });
        let starts_at = time.clone();
        let ends_at = time.clone();
        let updated_at = time;
        MeshSilence { id: "x".to_owned(), matchers: vec![one], starts_at, ends_at, updated_at, ..Default::default() }
    }

    #[test]
    fn unsupported_silences_are_skipped_with_the_reason() {
        let set = MatcherSet { matchers: stored().matchers };
        let matcher =
            |kind, pattern: &str| vec![SilenceMatcher { kind, name: "a".to_owned(), pattern: pattern.to_owned() }];
        for (silence, reason) in [
            (MeshSilence { matcher_sets: vec![set.clone(), set.clone()], ..stored() }, "several sets of matchers"),
            (MeshSilence { receiver_matcher_sets: vec![set.clone()], ..stored() }, "only to some receivers"),
            (MeshSilence { ends_at: None, ..stored() }, "no end"),
            (MeshSilence { matchers: matcher(1, "("), ..stored() }, "pattern \"(\""),
            (MeshSilence { matchers: matcher(9, "b"), ..stored() }, "unknown type 9"),
        ] {
            let found = read(&written(silence));
            assert_eq!(found.items, []);
            assert!(
                found.left_out[0].starts_with("silence \"x\": ") && found.left_out[0].contains(reason),
                "{found:?}"
            );
        }
        let one = read(&written(MeshSilence { matcher_sets: vec![set], ..stored() }));
        assert_eq!((one.items[0].matchers.len(), one.items[0].starts_at), (1, 5007));
        let comment = Comment { author: "ann".to_owned(), comment: "why".to_owned() };
        let old = read(&written(MeshSilence { comments: vec![comment], ..stored() }));
        assert_eq!((&*old.items[0].created_by, &*old.items[0].comment), ("ann", "why"));
    }
}
