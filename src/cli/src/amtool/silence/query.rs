//! `amtool silence query`.

use chrono::{DateTime, TimeDelta, Utc};
use clap::ArgMatches;

use super::super::super::{print_line, print_text};
use super::super::model::KnownSilence;
use super::super::{Session, values};

/// The filter that selects which silences are shown.
#[derive(Debug, Default)]
struct Choice<'a> {
    expired: bool,
    within: Option<TimeDelta>,
    created_by: Option<&'a str>,
    id: Option<&'a str>,
}

impl Choice<'_> {
    fn takes(&self, known: &KnownSilence, now: DateTime<Utc>) -> bool {
        // Positive until the silence ends.
        let left = known.silence.ends_at.0.with_timezone(&Utc) - now;
        let (is_in_time, distance) =
            if self.expired { (left <= TimeDelta::zero(), -left) } else { (left >= TimeDelta::zero(), left) };
        is_in_time
            && self.within.is_none_or(|within| distance <= within)
            && self.created_by.is_none_or(|name| known.silence.created_by == name)
            && self.id.is_none_or(|id| known.id == id)
    }
}

pub(super) async fn run(session: &Session, matches: &ArgMatches) -> anyhow::Result<()> {
    let choice = Choice {
        expired: matches.get_flag("expired"),
        within: values::one(matches, "within").map(values::span).transpose()?.filter(|within| !within.is_zero()),
        created_by: values::one(matches, "created-by"),
        id: values::one(matches, "id"),
    };
    let filter = values::matcher_texts(matches, "matchers", session.grammar);
    let mut silences = session.api.silences(&filter).await?;
    let now = Utc::now();
    silences.retain(|known| choice.takes(known, now));
    show(session, matches, &mut silences)
}

/// Prints the silences, or only their ids with `--quiet`.
pub(super) fn show(session: &Session, matches: &ArgMatches, silences: &mut [KnownSilence]) -> anyhow::Result<()> {
    if matches.get_flag("quiet") {
        silences.iter().try_for_each(|known| print_line(&known.id))?;
    } else {
        print_text(session.show.silences(silences))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn silences_are_chosen_by_their_end() {
        let silence = json!({"id": "a", "status": {"state": "active"}, "updatedAt": "2026-01-01T10:00:00.000Z", "comment": "",
            "createdBy": "ann", "startsAt": "2026-01-01T10:00:00.000Z", "endsAt": "2026-01-01T12:00:00.000Z", "matchers": []});
        let known: KnownSilence = serde_json::from_value(silence).unwrap();
        let at = |text: &str| DateTime::parse_from_rfc3339(text).unwrap().to_utc();
        let before = at("2026-01-01T11:00:00Z");
        let after = at("2026-01-01T13:00:00Z");
        let takes = |choice: Choice<'_>| (choice.takes(&known, before), choice.takes(&known, after));
        let within = |minutes| Some(TimeDelta::minutes(minutes));
        assert_eq!(takes(Choice::default()), (true, false));
        assert_eq!(takes(Choice { expired: true, ..Choice::default() }), (false, true));
        assert_eq!(takes(Choice { within: within(30), ..Choice::default() }), (false, false));
        assert_eq!(takes(Choice { within: within(90), ..Choice::default() }), (true, false));
        assert_eq!(takes(Choice { expired: true, within: within(90), ..Choice::default() }), (false, true));
        assert_eq!(takes(Choice { created_by: Some("bob"), ..Choice::default() }), (false, false));
        assert_eq!(takes(Choice { id: Some("a"), ..Choice::default() }), (true, false));
    }
}
