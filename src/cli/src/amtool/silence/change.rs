//! `amtool silence add`, `update` and `expire`.

use anyhow::bail;
use chrono::Utc;
use clap::ArgMatches;
use pharos_model::matcher::MatchOp;

use super::super::super::print_line;
use super::super::model::{Matcher, PostableSilence, Silence, Time};
use super::super::{Session, values};
use super::REQUIRE_COMMENT;
use super::author::username;
use super::query::show;

/// The default duration of a silence.
const DURATION: &str = "1h";

pub(super) async fn add(session: &Session, matches: &ArgMatches) -> anyhow::Result<()> {
    let texts = values::matcher_texts(matches, "matchers", session.grammar);
    let matchers: Vec<Matcher> = values::matchers(&texts, session.grammar)?.iter().map(to_api_matcher).collect();
    if matchers.is_empty() {
        bail!("no matchers specified");
    }

    let starts_at = values::time(matches, "start")?.unwrap_or_else(|| Time(Utc::now().fixed_offset()));
    let ends_at = match values::time(matches, "end")? {
        Some(end) => end,
        None => values::after(starts_at, values::one(matches, "duration").unwrap_or(DURATION))?,
    };

    let comment = values::one(matches, "comment").unwrap_or_default();
    let is_required = !matches.get_flag("no-require-comment")
        && values::one(matches, REQUIRE_COMMENT).is_none_or(|text| text == "true");
    if comment.is_empty() && is_required {
        bail!("comment required by config");
    }

    let silence = Silence {
        annotations: values::labels("annotations", &values::all(matches, "annotation"), session.grammar)?,
        comment: comment.to_owned(),
        created_by: matches.get_one::<String>("author").cloned().unwrap_or_else(username),
        ends_at,
        matchers,
        starts_at,
    };
    print_line(post(session, String::new(), silence).await?)?;
    Ok(())
}

pub(super) async fn update(session: &Session, matches: &ArgMatches) -> anyhow::Result<()> {
    let mut updated = Vec::new();
    for id in ids(matches)? {
        let mut known = session.api.silence(&id).await?;

        let silence = &mut known.silence;
        if let Some(start) = values::time(matches, "start")? {
            silence.starts_at = start;
        }
        if let Some(end) = values::time(matches, "end")? {
            silence.ends_at = end;
        } else if let Some(duration) = values::one(matches, "duration") {
            silence.ends_at = values::after(silence.starts_at, duration)?;
        }
        if let Some(comment) = values::one(matches, "comment") {
            comment.clone_into(&mut silence.comment);
        }

        known.id = post(session, known.id, known.silence.clone()).await?;
        updated.push(known);
    }

    show(session, matches, &mut updated)
}

pub(super) async fn expire(session: &Session, matches: &ArgMatches) -> anyhow::Result<()> {
    for id in ids(matches)? {
        session.api.expire_silence(&id).await?;
    }
    Ok(())
}

async fn post(session: &Session, id: String, silence: Silence) -> anyhow::Result<String> {
    if silence.starts_at > silence.ends_at {
        bail!("silence cannot start after it ends");
    }
    Ok(session.api.post_silence(&PostableSilence { id, silence }).await?)
}

fn ids(matches: &ArgMatches) -> anyhow::Result<Vec<String>> {
    let ids = values::all(matches, "ids");
    if ids.is_empty() { bail!("no silence IDs specified") } else { Ok(ids) }
}

fn to_api_matcher(matcher: &pharos_model::matcher::Matcher) -> Matcher {
    Matcher {
        is_equal: Some(matches!(matcher.op, MatchOp::Equal | MatchOp::Regex)),
        is_regex: matches!(matcher.op, MatchOp::Regex | MatchOp::NotRegex),
        name: matcher.name.clone(),
        value: matcher.value.clone(),
    }
}
