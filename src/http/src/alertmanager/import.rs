//! `silences/import`: imports the silences of another Alertmanager unchanged, with their ids and times, including
//! expired ones. The body has the format of the `GET silences` response.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::HeaderMap;
use pharos_alertmanager::matcher::Grammar;
use pharos_alertmanager::mute::silence::Silence;
use pharos_node::AlertmanagerInstance;
use serde::de::MapAccess;
use tracing::info;

use super::body;
use super::go_json::{Object, deserialize_object};
use super::response::{self, Rejection};
use super::silences::{PostableSilence, sign};
use super::time::Time;
use crate::HttpState;
use crate::authorization::Authorized;

/// Maximum size of a request. A client with more silences sends several requests.
const BODY_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct KnownSilence {
    silence: PostableSilence,
    updated_at: Option<Time>,
}

deserialize_object!(KnownSilence);

impl Object for KnownSilence {
    fn set<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error> {
        match key {
            "updatedat" => map.next_value().map(|time| self.updated_at = time),
            _ => self.silence.set(key, map),
        }
    }
}

pub(super) async fn silences(
    State(HttpState { app, bodies, .. }): State<HttpState>,
    Extension(instance): Extension<AlertmanagerInstance>,
    authorized: Authorized,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Rejection> {
    let grammar = app.flags.alertmanager.grammar;
    let convert = move |known: Vec<KnownSilence>| known.into_iter().map(|one| one.complete(grammar)).collect();
    let (mut silences, _body): (Vec<Silence>, _) =
        body::read(&bodies, headers, (body, BODY_BYTES_MAX), "silences", convert).await?;
    silences.iter_mut().for_each(|silence| sign(&mut silence.annotations, &authorized));
    let taken = instance.silences.take_over(silences).await?;
    info!(silences = taken.silences, written = taken.written, "imported silences from another Alertmanager");
    Ok(response::json(&taken))
}

impl KnownSilence {
    pub(super) fn complete(self, grammar: Grammar) -> Result<Silence, Rejection> {
        let updated_at = self.updated_at.ok_or_else(|| Rejection::missing("updatedAt"))?.at;
        let posted = self.silence.posted(grammar)?;
        Ok(Silence {
            id: posted.id.ok_or_else(|| Rejection::missing("id"))?,
            matchers: posted.matchers,
            starts_at: posted.starts_at.unwrap_or(updated_at),
            ends_at: posted.ends_at,
            updated_at,
            created_by: posted.created_by,
            comment: posted.comment,
            annotations: posted.annotations,
        })
    }
}
