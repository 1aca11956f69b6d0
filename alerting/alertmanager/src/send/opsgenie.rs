//! The Opsgenie integration. Opsgenie identifies an alert by its alias, so all requests are idempotent.

use std::collections::BTreeMap;

use http::Method;
use serde_json::{Value, json};
use url::Url;

use super::SendResult;
use super::address::below;
use super::renderer::Renderer;
use super::request::{Request, without_empty};
use super::service::Service;
use super::truncate::truncate_chars;
use crate::config::{Opsgenie, OpsgenieResponder};

/// <https://docs.opsgenie.com/docs/alert-api#create-alert>
const MESSAGE_CHARS_MAX: usize = 130;

impl Service for Opsgenie {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let default = Self::default();
        let key = renderer.secret_text("api_key", self.api_key.expose(), &self.api_key_file)?;
        let alias = renderer.incident_key();
        let source = renderer.name(&self.source, &default.source);

        let requests = if renderer.is_resolved() {
            vec![Request::post(self.part(&alias, "close")?, &json!({ "source": source }))]
        } else {
            let message = truncate_chars(&renderer.text(&self.message, &default.message), MESSAGE_CHARS_MAX);
            let description = renderer.text(&self.description, &default.description);
            let mut body = without_empty(json!({
                "description": description,
                "responders": self.responders.iter().flat_map(|it| responders(it, renderer)).collect::<Vec<_>>(),
                "tags": list(&renderer.name(&self.tags, "")),
                "note": renderer.text(&self.note, ""),
                "priority": renderer.name(&self.priority, ""),
                "entity": renderer.name(&self.entity, ""),
                "actions": list(&renderer.name(&self.actions, "")),
            }));
            body["alias"] = alias.as_str().into();
            body["message"] = message.as_str().into();
            body["source"] = source.into();
            body["details"] = json!(self.details(renderer));

            let mut requests = vec![Request::post(below(self.api_url.as_ref(), "v2/alerts")?, &body)];
            if self.update_alerts {
                // Without these requests, an alert that is already open keeps its old message and description.
                for (step, text) in [("message", message), ("description", description)] {
                    let request = Request::new(Method::PUT, self.part(&alias, step)?);
                    requests.push(request.json(&without_empty(json!({ step: text }))).step(step));
                }
            }
            requests
        };

        requests.into_iter().map(|request| request.authorization(&format!("GenieKey {key}"))).collect()
    }
}

impl Opsgenie {
    /// Returns the URL of a subresource of the alert with `alias`.
    fn part(&self, alias: &str, part: &str) -> Result<Url, SendResult> {
        let mut url = below(self.api_url.as_ref(), &format!("v2/alerts/{alias}/{part}"))?;
        url.query_pairs_mut().append_pair("identifierType", "alias");
        Ok(url)
    }

    /// Returns the labels that all alerts have in common, overridden by the configured details.
    fn details(&self, renderer: &Renderer<'_>) -> BTreeMap<String, String> {
        let mut details = common_labels(renderer);
        details.extend(self.details.iter().map(|(name, text)| (name.clone(), renderer.text(text, ""))));
        details
    }
}

fn common_labels(renderer: &Renderer<'_>) -> BTreeMap<String, String> {
    let mut all = renderer.message.firing.iter().chain(&renderer.message.resolved);
    let Some(first) = all.next() else { return BTreeMap::new() };
    let mut common: BTreeMap<_, _> =
        first.labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect();
    all.for_each(|alert| common.retain(|name, value| alert.labels.get_or_empty(name) == value));
    common
}

/// Renders a responder for the API. The type `teams` expands to several responders, and an empty responder to none.
fn responders(responder: &OpsgenieResponder, renderer: &Renderer<'_>) -> Vec<Value> {
    let OpsgenieResponder { id, name, username, kind } = responder;
    let [id, name, username, kind] = [id, name, username, kind].map(|template| renderer.name(template, ""));
    if kind == "teams" {
        return list(&name).into_iter().map(|name| json!({ "name": name, "type": "team" })).collect();
    }
    let responder = without_empty(json!({ "id": id, "name": name, "username": username, "type": kind }));
    if responder == json!({}) { Vec::new() } else { vec![responder] }
}

/// Splits a comma-separated list and drops empty items.
fn list(text: &str) -> Vec<&str> {
    text.trim().split(',').filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::send::testing::{INCIDENT, message, test_context};

    #[tokio::test]
    async fn an_alert_is_opened_with_an_alias() {
        let receiver = "opsgenie_configs: [{api_key: K, message: M, description: D, source: S, tags: 'a,,b', \
                        responders: [{type: teams, name: 'x,y'}, {type: user, username: u}], priority: P1, details: {job: all}}]";
        let sent =
            test_context().send_to(receiver, &message(1), &[(202, r#"{"result": "Request will be processed"}"#)]).await;
        assert_eq!(sent.requested, ["POST https://api.opsgenie.com/v2/alerts"]);
        assert_eq!(sent.header(0, "authorization"), "GenieKey K");
        let responders = json!([
            { "name": "x", "type": "team" }, { "name": "y", "type": "team" }, { "username": "u", "type": "user" }
        ]);
        assert_eq!(
            sent.bodies,
            [json!({
                "details": { "alertname": "Down", "job": "all" },
                "alias": INCIDENT, "message": "M", "description": "D", "source": "S", "tags": ["a", "b"],
                "responders": responders, "priority": "P1",
            })]
        );
        assert_eq!(sent.send_result, SendResult::accepted());
    }

    #[tokio::test]
    async fn an_open_alert_gets_new_texts_if_updates_are_enabled() {
        let receiver = "opsgenie_configs: [{api_key: K, message: M, description: D, update_alerts: true}]";
        let sent = test_context().send_to(receiver, &message(1), &[(202, "")]).await;
        let update =
            |part: &str| format!("PUT https://api.opsgenie.com/v2/alerts/{INCIDENT}/{part}?identifierType=alias");
        assert_eq!(sent.requested[1..], [update("message"), update("description")]);
        assert_eq!(sent.bodies[1..], [json!({ "message": "M" }), json!({ "description": "D" })]);
        let keys = [0, 1, 2].map(|request| sent.header(request, "idempotency-key"));
        assert_eq!(keys, ["key", "key-message", "key-description"]);
    }

    #[tokio::test]
    async fn no_request_follows_a_failure() {
        let receiver = "opsgenie_configs: [{api_key: K, update_alerts: true}]";
        let sent = test_context().send_to(receiver, &message(1), &[(202, ""), (429, "")]).await;
        assert_eq!(sent.requests.len(), 2);
        assert!(matches!(sent.send_result, SendResult::Later { .. }), "{:?}", sent.send_result);
    }

    #[tokio::test]
    async fn the_end_closes_the_alert() {
        let receiver = "opsgenie_configs: [{api_key: K, source: S, api_url: 'https://api.eu.opsgenie.com/x?a=b'}]";
        let sent = test_context().send_to(receiver, &message(0), &[(202, "")]).await;
        let url = format!("https://api.eu.opsgenie.com/x/v2/alerts/{INCIDENT}/close?a=b&identifierType=alias");
        assert_eq!(sent.requested, [format!("POST {url}")]);
        assert_eq!(sent.bodies, [json!({ "source": "S" })]);
    }
}
