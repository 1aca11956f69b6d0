//! Tests of creating and updating silences. Times are in seconds.

use pharos_model::LabelSet;

use super::*;
use crate::alerts::End;

fn posted(id: Option<&str>, matchers: &[Matcher], start: Option<i64>, end: i64) -> PostedSilence {
    PostedSilence {
        id: id.map(str::to_owned),
        matchers: matchers.to_vec(),
        starts_at: start.map(|second| second * 1000),
        ends_at: end * 1000,
        created_by: "ann".to_owned(),
        comment: "works".to_owned(),
        annotations: BTreeMap::new(),
    }
}

fn job(value: &str) -> [Matcher; 1] {
    [Matcher::equal("job", value)]
}

/// Posts a silence and applies the result, as a node does. Returns the id.
fn post(silences: &mut Silences, posted: PostedSilence, second: i64, new_id: &str) -> String {
    let SilenceChange { silence, expired } = silences.post(posted, second * 1000, new_id.to_owned()).unwrap();
    let id = silence.id.clone();
    expired.into_iter().chain([silence]).for_each(|silence| silences.put(silence));
    id
}

fn silenced_by(silences: &Silences, labels: &LabelSet, now: TimestampMs) -> Vec<String> {
    Silencer::from(silences).silenced_by(labels, now).iter().map(|silence| silence.id.clone()).collect()
}

/// Formats all silences with their id, state, start and end.
fn shown(silences: &Silences, second: i64) -> Vec<String> {
    let show =
        |it: &Silence| format!("{} {:?} {}-{}", it.id, it.state(second * 1000), it.starts_at / 1000, it.ends_at / 1000);
    silences.iter().map(show).collect()
}

#[test]
fn a_new_silence_does_not_begin_in_the_past() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), Some(5), 100), 10, "1");
    post(&mut silences, posted(None, &job("a"), None, 100), 11, "2");
    post(&mut silences, posted(None, &job("a"), Some(50), 100), 12, "3");
    assert_eq!(shown(&silences, 12), ["1 Active 10-100", "2 Active 11-100", "3 Pending 50-100"]);
}

#[test]
fn it_mutes_from_start_to_end_both_in() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), Some(50), 100), 10, "1");
    let labels = LabelSet::from_pairs([("job", "a")]);
    let is_muted = |ms| silenced_by(&silences, &labels, ms).len() == 1;
    assert_eq!([49_999, 50_000, 100_000, 100_001].map(is_muted), [false, true, true, false]);
    assert_eq!(silenced_by(&silences, &LabelSet::from_pairs([("job", "b")]), 60_000).len(), 0);
}

#[test]
fn all_matchers_have_to_hold() {
    let mut silences = Silences::default();
    let matchers = [Matcher::equal("job", "a"), Matcher::new(MatchOp::NotRegex, "site", "x|y").unwrap()];
    post(&mut silences, posted(None, &matchers, None, 100), 10, "1");
    let is_muted =
        |site| silenced_by(&silences, &LabelSet::from_pairs([("job", "a"), ("site", site)]), 10_000).len() == 1;
    assert_eq!(["x", "z", ""].map(is_muted), [false, true, true]);
}

#[test]
fn a_longer_end_or_another_comment_changes_it_in_place() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), None, 100), 10, "1");
    let changed = PostedSilence { comment: "still".to_owned(), ..posted(Some("1"), &job("a"), Some(10), 200) };
    assert_eq!(post(&mut silences, changed, 20, "2"), "1");
    assert_eq!(shown(&silences, 20), ["1 Active 10-200"]);
    assert_eq!(silences.get("1").unwrap().comment, "still");
}

#[test]
fn another_order_of_matchers_is_no_other_silence() {
    let mut silences = Silences::default();
    let [a, b] = [Matcher::equal("a", "1"), Matcher::equal("b", "2")];
    post(&mut silences, posted(None, &[a.clone(), b.clone()], None, 100), 10, "1");
    assert_eq!(post(&mut silences, posted(Some("1"), &[b, a], Some(10), 100), 20, "2"), "1");
}

#[test]
fn other_matchers_or_another_start_end_it_and_make_a_new_one() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), None, 100), 10, "1");
    assert_eq!(post(&mut silences, posted(Some("1"), &job("b"), Some(10), 100), 20, "2"), "2");
    assert_eq!(post(&mut silences, posted(Some("2"), &job("b"), Some(50), 100), 30, "3"), "3");
    assert_eq!(shown(&silences, 30), ["1 Expired 10-20", "2 Expired 20-30", "3 Pending 50-100"]);
}

#[test]
fn a_pending_one_is_changed_in_place_while_its_start_is_ahead() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), Some(50), 100), 10, "1");
    assert_eq!(post(&mut silences, posted(Some("1"), &job("a"), Some(60), 100), 20, "2"), "1");
    assert_eq!(post(&mut silences, posted(Some("1"), &job("a"), Some(15), 100), 20, "2"), "2");
    assert_eq!(shown(&silences, 20), ["1 Expired 20-20", "2 Active 20-100"]);
}

#[test]
fn updating_an_expired_silence_creates_a_new_one_and_an_unknown_one_is_not_found() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), None, 100), 10, "1");
    assert_eq!(post(&mut silences, posted(Some("1"), &job("a"), Some(10), 300), 200, "2"), "2");
    assert_eq!(shown(&silences, 200), ["1 Expired 10-100", "2 Active 200-300"], "its own end stays");
    let unknown = silences.post(posted(Some("9"), &job("a"), None, 300), 200_000, "3".to_owned());
    assert_eq!(unknown, Err(SilenceError::NotFound));
}

#[test]
fn ending_one_is_seen_at_once_and_can_be_repeated() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &job("a"), None, 100), 10, "1");
    post(&mut silences, posted(None, &job("a"), Some(50), 100), 10, "2");
    for id in ["1", "2"] {
        let expired = silences.expire(id, 20_000).unwrap().unwrap();
        silences.put(expired);
        assert_eq!(silences.expire(id, 20_000), Ok(None));
    }
    assert_eq!(shown(&silences, 20), ["1 Expired 10-20", "2 Expired 20-20"]);
    assert_eq!(silences.expire("9", 20_000), Err(SilenceError::NotFound));
}

#[test]
fn expired_ones_are_shown_for_the_retention() {
    let mut silences = Silences::new(SilenceLimits { retention_ms: 50_000, ..SilenceLimits::default() });
    post(&mut silences, posted(None, &job("a"), None, 100), 10, "1");
    assert_eq!(silences.outdated(150_000).count(), 0);
    assert_eq!(silences.outdated(150_001).count(), 1);
    silences.remove("1");
    assert_eq!(silences.get("1"), None);
}

#[test]
fn a_silence_that_would_mute_everything_is_rejected() {
    let silences = Silences::default();
    let rejected = |matchers: &[Matcher]| {
        silences
            .post(posted(None, matchers, None, 100), 10_000, String::new())
            .map(|_| ())
            .map_err(|error| error.to_string())
    };
    let all = Matcher::new(MatchOp::Regex, "instance", ".*").unwrap();
    let error = Err("invalid silence: matcher set 0: at least one matcher must not match the empty string".to_owned());
    assert_eq!(rejected(std::slice::from_ref(&all)), error);
    assert_eq!(rejected(&[all.clone(), Matcher::equal("a", "")]), error);
    assert_eq!(rejected(&[all, Matcher::equal("a", "1")]), Ok(()));
    assert_eq!(rejected(&[Matcher::new(MatchOp::NotEqual, "a", "1").unwrap()]), Ok(()));
    assert_eq!(rejected(&[]), Err("invalid silence: at least one matcher required".to_owned()));
    assert_eq!(
        rejected(&[Matcher::equal("", "1")]),
        Err("invalid silence: invalid label matcher 0 in set 0: invalid label name \"\"".to_owned())
    );
}

#[test]
fn its_end_is_after_its_start_and_ahead() {
    let silences = Silences::default();
    let rejected = |start, end| silences.post(posted(None, &job("a"), start, end), 10_000, String::new()).unwrap_err();
    assert_eq!(rejected(Some(20), 20), SilenceError::EndsBeforeStart);
    assert_eq!(rejected(Some(5), 9), SilenceError::EndsInPast);
}

#[test]
fn limits_count_expired_silences_and_all_texts() {
    let mut silences = Silences::new(SilenceLimits { silences: 1, silence_bytes: 20, ..SilenceLimits::default() });
    post(&mut silences, posted(None, &job("a"), None, 100), 10, "1");
    let rejected = |posted| silences.post(posted, 200_000, "2".to_owned()).unwrap_err().to_string();
    assert_eq!(rejected(posted(None, &job("a"), None, 300)), "exceeded maximum number of silences: 1 (limit: 1)");
    let long = posted(Some("1"), &job("a"), Some(10), 300);
    let long = silences.post(PostedSilence { comment: "x".repeat(20), ..long }, 20_000, "2".to_owned());
    assert_eq!(long.unwrap_err().to_string(), "silence exceeded maximum size: 28 bytes (limit: 20 bytes)");
}

#[test]
fn a_preview_has_the_firing_alerts() {
    let alert = |job: &str, end| {
        let labels = LabelSet::from_pairs([("job", job)]);
        let (annotations, generator_url) = Default::default();
        Arc::new(Alert {
            labels,
            annotations,
            starts_at: 0,
            end,
            generator_url,
            updated_at: 0,
            offsets: Default::default(),
            rule_labels: None,
        })
    };
    let alerts = [alert("a", End::Open), alert("a", End::Resolved(5)), alert("b", End::Open)];
    let as_of = AsOf { now: 10, has_quorum: true };
    assert_eq!(preview(&job("a"), alerts.iter(), as_of).collect::<Vec<_>>(), [&alerts[0]]);
}

fn pattern(pattern: &str) -> [Matcher; 1] {
    [crate::matcher::deferred_matcher(MatchOp::Regex, "job", pattern).unwrap()]
}

fn is_compiled(silences: &Silences, id: &str) -> bool {
    silences.get(id).unwrap().matchers[0].deferred_regex().unwrap().is_compiled()
}

#[test]
fn patterns_are_limited_for_each_silence_and_for_all_together() {
    let mut silences = Silences::default();
    let refused = |silences: &Silences, text: &str, second: i64| {
        silences.post(posted(None, &pattern(text), None, 200), second * 1000, "new".to_owned()).err()
    };
    assert!(matches!(refused(&silences, r"\pL{500}", 10), Some(SilenceError::PatternsTooLarge { .. })));
    let large = pattern(r"\pL{100}");
    for id in 0..(128 << 20) / pattern_bytes(&large) {
        post(&mut silences, posted(None, &large, None, 100), 10, &id.to_string());
    }
    assert!(matches!(refused(&silences, r"\pL{100}", 10), Some(SilenceError::AllPatternsTooLarge { .. })));
    assert_eq!(post(&mut silences, posted(Some("0"), &large, Some(10), 101), 11, "new"), "0", "it can be extended");
    assert_eq!(refused(&silences, r"\pL{100}", 150), None, "expired silences do not count");
    assert!(!is_compiled(&silences, "0"));
}

#[test]
fn patterns_are_compiled_only_until_their_silence_expires() {
    let mut silences = Silences::default();
    post(&mut silences, posted(None, &pattern("a[0-9]+"), None, 100), 10, "1");
    compile_patterns(silences.iter(), 10_000);
    assert!(is_compiled(&silences, "1"));
    silences.release_patterns(101_000);
    compile_patterns(silences.iter(), 101_000);
    let labels = LabelSet::from_pairs([("job", "a1")]);
    assert_eq!((silenced_by(&silences, &labels, 101_000).len(), is_compiled(&silences, "1")), (0, false));
    assert_eq!(silenced_by(&silences, &labels, 99_000).len(), 1, "it mutes again if the clock is set back");
}

#[test]
fn a_stored_silence_beyond_the_limits_still_mutes() {
    let mut matchers = pattern("a.*").to_vec();
    matchers.push(crate::matcher::deferred_matcher(MatchOp::NotRegex, "absent", r"\pL{500}").unwrap());
    let stored = posted(None, &matchers, None, 100).check(10_000).unwrap().to_stored();
    let mut silences = Silences::default();
    silences.put(Silence::from_stored("1", &stored).unwrap());
    assert_eq!(silenced_by(&silences, &LabelSet::from_pairs([("job", "ab")]), 20_000).len(), 1);
}

#[test]
fn all_kinds_of_matching_silences_are_found_in_the_order_of_their_ids() {
    let mut silences = Silences::default();
    let both = |name, value| [Matcher::equal("job", "a"), Matcher::equal(name, value)];
    post(&mut silences, posted(None, &both("zone", "z"), None, 100), 10, "1");
    post(&mut silences, posted(None, &pattern("a|b"), None, 100), 10, "2");
    post(&mut silences, posted(None, &both("absent", ""), None, 100), 10, "3");
    post(&mut silences, posted(None, &both("zone", "other"), None, 100), 10, "4");
    let labels = LabelSet::from_pairs([("job", "a"), ("zone", "z")]);
    let ids = |silences: &Silences| silenced_by(silences, &labels, 20_000);
    assert_eq!(ids(&silences), ["1", "2", "3"]);
    silences.remove("1");
    assert_eq!(ids(&silences), ["2", "3"]);
}
