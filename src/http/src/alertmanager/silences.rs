//! The `silences` and `silence/<id>` endpoints. Any node can read and write the silences of the whole cluster. Writes
//! require the metadata group.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use http::{HeaderMap, StatusCode};
use pharos_alertmanager::api;
use pharos_alertmanager::matcher::{Grammar, deferred_matcher};
use pharos_alertmanager::mute::silence::{PostedSilence, SilenceError, VERIFIED_AUTHOR};
use pharos_cluster::meta::SILENCE_BYTES_MAX;
use pharos_model::labels::{is_legacy_label_name, quote};
use pharos_model::{MatchOp, Matcher};
use pharos_node::silences::{WriteError, is_uuid};
use pharos_node::{AlertmanagerInstance, App};
use pharos_replica::off_thread;
use serde::de::MapAccess;
use serde_json::json;
use tracing::info;

use super::super::params::UrlParams;
use super::super::patterns::parse_params;
use super::alerts::texts;
use super::go_json::{self, Object, Texts, deserialize_object};
use super::response::{self, Rejection, TOO_FEW_ITEMS, WRONG_TYPE};
use super::time::Time;
use super::{body, choice};
use crate::HttpState;
use crate::authorization::Authorized;

/// Maximum size of a request body. It exceeds the limit of a stored silence, which does not include JSON escapes.
const BODY_BYTES_MAX: usize = 8 * SILENCE_BYTES_MAX;

pub(super) async fn silences(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    UrlParams(params): UrlParams,
) -> Result<Response, Rejection> {
    let (choice, _patterns) =
        parse_params(&app, &params, |app, params| choice::of_silences(params, app.flags.alertmanager.grammar)).await?;
    let silences = instance.silences.read(Clone::clone);
    let now = app.clock.now_ms();
    Ok(off_thread(move || response::json(&api::silences(&silences, &choice, now))).await)
}

pub(super) async fn silence(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    Path(id): Path<String>,
) -> Result<Response, Rejection> {
    let id = uuid(id)?;
    let now = app.clock.now_ms();
    let seen = instance.silences.read(|all| all.get(&id).map(|silence| api::silence(silence, now)));
    Ok(response::json(&seen.ok_or(Rejection::NotFound)?))
}

pub(super) async fn expire(
    State(app): State<Arc<App>>,
    Extension(instance): Extension<AlertmanagerInstance>,
    Path(id): Path<String>,
) -> Result<StatusCode, Rejection> {
    let id = uuid(id)?;
    match instance.silences.expire(&id).await {
        Ok(()) => {
            log(&app, &instance, &id, "silence expired");
            Ok(StatusCode::OK)
        }
        Err(WriteError::Refused(SilenceError::NotFound)) => Err(Rejection::NotFound),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn post(
    State(HttpState { app, bodies, .. }): State<HttpState>,
    Extension(instance): Extension<AlertmanagerInstance>,
    authorized: Authorized,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Rejection> {
    let grammar = app.flags.alertmanager.grammar;
    let convert = move |posted: Option<PostableSilence>| posted.unwrap_or_default().posted(grammar);
    let (mut posted, _body) = body::read(&bodies, headers, (body, BODY_BYTES_MAX), "silence", convert).await?;
    sign(&mut posted.annotations, &authorized);
    let id = instance.silences.post(posted).await?;
    log(&app, &instance, &id, "silence written");
    Ok(response::json(&json!({"silenceID": id})))
}

/// Replaces the author that the annotations of a silence claim to be verified with the caller, if that is.
pub(super) fn sign(annotations: &mut BTreeMap<String, String>, authorized: &Authorized) {
    annotations.remove(VERIFIED_AUTHOR);
    annotations.extend(authorized.author().map(|author| (VERIFIED_AUTHOR.to_owned(), author)));
}

/// Logs a change of a silence if `--log.silences` is set.
fn log(app: &App, instance: &AlertmanagerInstance, id: &str, what: &str) {
    if app.flags.alertmanager.silences_logged {
        instance.silences.read(|all| {
            let text = all.get(id).map(pharos_alertmanager::mute::silence::Silence::to_stored).unwrap_or_default();
            info!(id, silence = text, "{what}");
        });
    }
}

fn uuid(id: String) -> Result<String, Rejection> {
    let message = || format!("silenceID in path must be of type uuid: {}", quote(&id));
    if is_uuid(&id) { Ok(id) } else { Err(Rejection::Schema { code: WRONG_TYPE, message: message() }) }
}

/// A silence as clients post it. A `null` field counts as missing.
#[derive(Debug, Default)]
pub(super) struct PostableSilence {
    id: Option<String>,
    matchers: Option<Vec<Option<PostableMatcher>>>,
    starts_at: Option<Time>,
    ends_at: Option<Time>,
    created_by: Option<String>,
    comment: Option<String>,
    annotations: Option<Texts>,
}

#[derive(Debug, Default)]
struct PostableMatcher {
    name: Option<String>,
    value: Option<String>,
    is_regex: Option<bool>,
    is_equal: Option<bool>,
}

deserialize_object!(PostableSilence);
deserialize_object!(PostableMatcher);

impl Object for PostableSilence {
    fn set<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        match key {
            "id" => self.id = map.next_value()?,
            "matchers" => self.matchers = map.next_value()?,
            "startsat" => self.starts_at = map.next_value()?,
            "endsat" => self.ends_at = map.next_value()?,
            "createdby" => self.created_by = map.next_value()?,
            "comment" => self.comment = map.next_value()?,
            "annotations" => go_json::merge(&mut self.annotations, map)?,
            _ => go_json::skip(map)?,
        }
        Ok(())
    }
}

impl Object for PostableMatcher {
    fn set<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        match key {
            "name" => self.name = map.next_value()?,
            "value" => self.value = map.next_value()?,
            "isregex" => self.is_regex = map.next_value()?,
            "isequal" => self.is_equal = map.next_value()?,
            _ => go_json::skip(map)?,
        }
        Ok(())
    }
}

impl PostableSilence {
    /// Validates and converts the silence. Missing fields are reported in alphabetical order.
    pub(super) fn posted(self, grammar: Grammar) -> Result<PostedSilence, Rejection> {
        let comment = self.comment.ok_or_else(|| Rejection::missing("comment"))?;
        let created_by = self.created_by.ok_or_else(|| Rejection::missing("createdBy"))?;
        let ends_at = self.ends_at.ok_or_else(|| Rejection::missing("endsAt"))?.at;
        let matchers = self.matchers.ok_or_else(|| Rejection::missing("matchers"))?;
        if matchers.is_empty() {
            let message = "matchers in body should have at least 1 items".to_owned();
            return Err(Rejection::Schema { code: TOO_FEW_ITEMS, message });
        }

        let complete = |(at, one): (usize, Option<PostableMatcher>)| one.unwrap_or_default().complete(at);
        let matchers = matchers.into_iter().enumerate().map(complete).collect::<Result<Vec<_>, _>>()?;
        let starts_at = self.starts_at.ok_or_else(|| Rejection::missing("startsAt"))?.at;
        let compile = |(at, (op, name, value)): (usize, _)| compile(at, op, name, value, grammar);
        let matchers = matchers.into_iter().enumerate().map(compile).collect::<Result<_, _>>();

        Ok(PostedSilence {
            id: self.id.filter(|id| !id.is_empty()),
            matchers: matchers.map_err(Rejection::bad_request)?,
            starts_at: Some(starts_at),
            ends_at,
            created_by,
            comment,
            annotations: texts(self.annotations.unwrap_or_default()),
        })
    }
}

impl PostableMatcher {
    fn complete(self, at: usize) -> Result<(MatchOp, String, String), Rejection> {
        let missing = |field: &str| Rejection::missing(&format!("matchers.{at}.{field}"));
        let is_regex = self.is_regex.ok_or_else(|| missing("isRegex"))?;
        let name = self.name.ok_or_else(|| missing("name"))?;
        let value = self.value.ok_or_else(|| missing("value"))?;
        let op = match (self.is_equal.unwrap_or(true), is_regex) {
            (true, false) => MatchOp::Equal,
            (false, false) => MatchOp::NotEqual,
            (true, true) => MatchOp::Regex,
            (false, true) => MatchOp::NotRegex,
        };
        Ok((op, name, value))
    }
}

fn compile(at: usize, op: MatchOp, name: String, value: String, grammar: Grammar) -> Result<Matcher, SilenceError> {
    if name.is_empty() || (grammar == Grammar::Classic && !is_legacy_label_name(&name)) {
        return Err(SilenceError::LabelName { at, name });
    }
    deferred_matcher(op, &name, &value).map_err(|error| SilenceError::Pattern {
        at,
        pattern: value.clone(),
        reason: error.to_string(),
    })
}
