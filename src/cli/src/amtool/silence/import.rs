//! `amtool silence import`: imports silences from JSON, or from the file in which an Alertmanager persists them.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use chrono::Utc;
use clap::ArgMatches;
use futures::{StreamExt as _, stream};
use pharos_alertmanager::api;
use pharos_alertmanager::import::{Imported, silences};
use pharos_alertmanager::mute::silence::Silence;
use pharos_model::text;
use serde_json::{Map, Value};

use super::super::super::{eprint_line, print_line};
use super::super::api::ApiError;
use super::super::{Session, values};

const WORKERS: usize = 8;
/// The name of the silences file in an Alertmanager's storage path.
const KEPT: &str = "silences";
const SILENCES_OF_REQUEST: usize = 100;
/// The keys that a posted silence may have. All other keys are set by the Alertmanager.
const KEYS: [&str; 7] = ["id", "annotations", "comment", "createdBy", "endsAt", "matchers", "startsAt"];

pub(super) async fn run(session: &Session, matches: &ArgMatches) -> anyhow::Result<()> {
    let file = values::one(matches, "file");
    let bytes = read(file)?;
    if let Some(kept) = kept(file, &bytes) {
        return take_over(session, kept).await;
    }

    let text = text::decode(bytes)?;
    let silences: Vec<Map<String, Value>> =
        serde_json::from_str(&text).context("couldn't unmarshal input data, is it JSON?")?;
    let workers = match values::one(matches, "worker") {
        Some(text) => text.parse().with_context(|| format!("--worker={text}"))?,
        None => WORKERS,
    };

    let count = silences.len();
    let is_new = matches.get_flag("force");
    let posts = silences.into_iter().map(|mut silence| {
        silence.retain(|key, _| KEYS.contains(&key.as_str()) && !(is_new && key == "id"));
        post(session, silence)
    });
    let mut posts = stream::iter(posts).buffered(workers.max(1));

    let mut failed = 0;
    while let Some((id, posted)) = posts.next().await {
        match posted {
            Ok(id) => print_line(id)?,
            Err(error) => {
                failed += 1;
                eprint_line(format_args!("Error adding silence id='{id}': {:#}", anyhow::Error::from(error)));
            }
        }
    }

    if failed > 0 {
        bail!("couldn't import {failed} out of {count} silences");
    }
    Ok(())
}

/// Posts a silence. Returns its original id and the id that the server assigned.
async fn post(session: &Session, mut silence: Map<String, Value>) -> (String, Result<String, ApiError>) {
    let id = silence.get("id").and_then(Value::as_str).unwrap_or_default().to_owned();
    let mut posted = session.api.post_silence(&silence).await;
    // The id belongs to another Alertmanager, so create a new silence.
    if !id.is_empty() && posted.as_ref().is_err_and(ApiError::is_not_found) {
        silence.remove("id");
        posted = session.api.post_silence(&silence).await;
    }
    (id, posted)
}

/// Reads a file, or standard input if none is given. A directory is taken to be an Alertmanager's storage path.
fn read(file: Option<&str>) -> anyhow::Result<Vec<u8>> {
    if let Some(file) = file {
        let path = Path::new(file);
        let path = if path.is_dir() { path.join(KEPT) } else { path.to_owned() };
        return std::fs::read(&path).with_context(|| format!("open {}", path.display()));
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Decodes the input if it is an Alertmanager's binary silences file, and returns `None` if it is text. An empty file
/// is a silences file without silences.
fn kept(file: Option<&str>, bytes: &[u8]) -> Option<Imported<Silence>> {
    let is_text = |text: String| !text.contains(|c: char| c.is_control() && !c.is_whitespace());
    let is_kept = match bytes {
        [] => file.is_some(),
        _ => !text::decode(bytes.to_vec()).is_ok_and(is_text),
    };
    is_kept.then(|| silences::read(bytes))
}

/// Imports silences with their ids and times. Silences that the server already has stay unchanged.
async fn take_over(session: &Session, kept: Imported<Silence>) -> anyhow::Result<()> {
    let count = kept.items.len();
    let mut written = 0;
    let mut left_out = kept.left_out;
    let now = Utc::now().timestamp_millis();
    let shown: Vec<_> = kept.items.iter().map(|silence| api::silence(silence, now)).collect();
    for some in shown.chunks(SILENCES_OF_REQUEST) {
        let taken = session.api.take_over_silences(some).await.map_err(|error| match error.is_not_found() {
            true => anyhow!("{error}: only Pharos can import an Alertmanager's silences file; for other servers, import the output of `silence query -o json`"),
            false => error.into(),
        })?;
        written += taken.written;
        left_out.extend(taken.left_out);
    }
    print_line(format_args!(
        "{written} of {count} silences taken over; the others are known, or over for longer than they are shown"
    ))?;
    left_out.iter().for_each(|reason| eprint_line(format_args!("not imported: {reason}")));
    if left_out.is_empty() { Ok(()) } else { bail!("the file was not imported completely") }
}
