//! The Jira integration. An issue has a label derived from the group key, by which it is found again, so an attempt can
//! safely repeat the steps of the previous one.

use http::Method;
use http::header::ACCEPT_LANGUAGE;
use pharos_model::labels::quote;
use serde_json::{Map, Value, json};

use super::address::below;
use super::renderer::Renderer;
use super::request::{Request, Response};
use super::service::Service;
use super::truncate::truncate_chars;
use super::{FailureReason, SendResult};
use crate::config::Jira;

const SUMMARY_CHARS_MAX: usize = 255;
const DESCRIPTION_CHARS_MAX: usize = 32_767;

impl Service for Jira {
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        let body = json!({ "jql": self.query(renderer)?, "maxResults": 2, "fields": ["status"] });
        Ok(vec![self.request(Method::POST, "search", Some(&body))?])
    }

    /// Searches for the group's issue, creates or updates it, and transitions it if necessary.
    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        let Some(last) = responses.last() else { return self.requests(renderer) };
        let send_result = self.send_result(last);
        if send_result.failure().is_some() {
            return Err(send_result);
        }

        let issue = Issue::first(&responses[0].json()?);
        let request = match (responses.len(), issue) {
            // There is nothing to resolve: the issue was never created, or it has already been closed.
            (1, None) if renderer.is_resolved() => return Err(send_result),
            (1, None) => self.request(Method::POST, "issue", Some(&self.body(renderer, true)?))?.step("issue"),
            (1, Some(Issue { key, .. })) => {
                let path = format!("issue/{key}");
                self.request(Method::PUT, &path, Some(&self.body(renderer, false)?))?.step("issue")
            }
            (2, Some(issue)) if self.transition(renderer, &issue).is_some() => {
                self.request(Method::GET, &format!("issue/{}/transitions", issue.key), None)?
            }
            (3, Some(issue)) => {
                let name = self.transition(renderer, &issue).unwrap_or_default();
                let known = last.json()?;
                let known = known["transitions"].as_array().map(Vec::as_slice).unwrap_or_default();
                let found = known.iter().find(|transition| transition["name"] == name);
                let id = &found.ok_or_else(|| {
                    let text = format!("can't find transition {name} for issue {}", issue.key);
                    SendResult::rejected(FailureReason::ClientError, text)
                })?["id"];
                let body = json!({ "transition": { "id": id } });
                let path = format!("issue/{}/transitions", issue.key);
                self.request(Method::POST, &path, Some(&body))?.step("transition")
            }
            _ => return Err(send_result),
        };

        Ok(vec![request])
    }
}

/// An existing issue.
struct Issue {
    key: String,
    /// Whether the issue is done, or `None` if the response has no status.
    is_done: Option<bool>,
}

impl Issue {
    fn first(found: &Value) -> Option<Self> {
        let issue = &found["issues"][0];
        let status = issue["fields"]["status"]["statusCategory"]["key"].as_str();
        Some(Self { key: issue["key"].as_str()?.to_owned(), is_done: status.map(|key| key == "done") })
    }
}

impl Jira {
    fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Request, SendResult> {
        let mut url = below(self.api_url.as_ref(), path)?;
        let is_cloud = match &*self.api_type {
            "auto" => url.host_str().is_some_and(|host| host.ends_with("atlassian.net")),
            kind => kind == "cloud",
        };
        if is_cloud && path == "search" {
            // Jira Cloud offers search only in version 3 of its API, at `search/jql`.
            url.set_path(&format!("{}/jql", url.path()).replacen("/rest/api/2/", "/rest/api/3/", 1));
        }
        let mut request = Request::new(method, url);
        if let Some(body) = body {
            request = request.json(body);
        }
        request.header(ACCEPT_LANGUAGE, "en")
    }

    /// Builds the JQL query for the group's issue that is open, or was closed recently enough to be reopened.
    fn query(&self, renderer: &Renderer<'_>) -> Result<String, SendResult> {
        let mut query = String::new();
        if !self.wont_fix_resolution.is_empty() {
            // An open issue has no resolution, and `!=` does not match an empty field in JQL.
            query += &format!("(resolution is EMPTY or resolution != {}) and ", quote(&self.wont_fix_resolution));
        }
        let minutes = self.reopen_duration.as_secs() / 60;
        if !renderer.is_resolved() && !self.reopen_transition.is_empty() && minutes > 0 {
            query += &format!("(resolutiondate is EMPTY OR resolutiondate >= -{minutes}m) and ");
        } else {
            query += "statusCategory != Done and ";
        }
        let project = quote(&self.project(renderer)?);
        let label = quote(&label(renderer));
        Ok(format!("{query}project={project} and labels={label} order by status ASC,resolutiondate DESC"))
    }

    fn project(&self, renderer: &Renderer<'_>) -> Result<String, SendResult> {
        let project = renderer.name(&self.project, "");
        if project.is_empty() {
            Err(SendResult::rejected(FailureReason::Other, "project is empty"))
        } else {
            Ok(project)
        }
    }

    /// Returns the name of the transition that reopens or resolves the issue, if one is needed and configured.
    fn transition(&self, renderer: &Renderer<'_>, issue: &Issue) -> Option<&str> {
        let name = match (renderer.is_resolved(), issue.is_done?) {
            (false, true) => &self.reopen_transition,
            (true, false) => &self.resolve_transition,
            _ => return None,
        };
        Some(&**name).filter(|name| !name.is_empty())
    }

    fn body(&self, renderer: &Renderer<'_>, is_new: bool) -> Result<Value, SendResult> {
        let default = Self::default();
        let mut fields = Map::new();
        fields.insert("project".to_owned(), json!({ "key": self.project(renderer)? }));
        fields.insert("issuetype".to_owned(), json!({ "name": renderer.name(&self.issue_type, "") }));

        let mut labels: Vec<_> = self.labels.iter().map(|label| renderer.name(label, "")).collect();
        labels.push(label(renderer));
        labels.sort();
        fields.insert("labels".to_owned(), labels.into());

        let is_written = |enable_update: Option<bool>| is_new || enable_update.unwrap_or(true);
        if is_written(self.summary.0.enable_update) {
            // Jira requires the summary to be a single line.
            let summary =
                renderer.text(&self.summary.0.template, &default.summary.0.template).replace(['\r', '\n'], " ");
            fields.insert("summary".to_owned(), truncate_chars(&summary, SUMMARY_CHARS_MAX).into());
        }

        let description = renderer.text(&self.description.0.template, &default.description.0.template);
        if is_written(self.description.0.enable_update) && !description.trim().is_empty() {
            let description = truncate_chars(&description, DESCRIPTION_CHARS_MAX);
            let is_document =
                self.api_url.as_ref().is_some_and(|url| url.as_str().trim_end_matches('/').ends_with("/3"));
            let description = if is_document { document(&description) } else { description.into() };
            fields.insert("description".to_owned(), description);
        }

        let priority = renderer.name(&self.priority, &default.priority);
        if !priority.is_empty() {
            fields.insert("priority".to_owned(), json!({ "name": priority }));
        }

        fields.extend(self.fields.iter().map(|(name, value)| (name.clone(), renderer.value(value))));
        Ok(json!({ "fields": fields }))
    }
}

/// Returns the label that identifies the group's issue.
fn label(renderer: &Renderer<'_>) -> String {
    format!("ALERT{{{}}}", renderer.incident_key())
}

/// Converts a description to the document format that version 3 of the API requires. Text that is already such a
/// document is passed through. Any other text, such as the default, becomes one paragraph. See
/// <https://developer.atlassian.com/cloud/jira/platform/apis/document/structure/>.
fn document(text: &str) -> Value {
    let written = serde_json::from_str(text).ok().filter(|value: &Value| value["type"] == "doc");
    written.unwrap_or_else(|| {
        let text = json!({ "type": "text", "text": text });
        json!({ "type": "doc", "version": 1, "content": [{ "type": "paragraph", "content": [text] }] })
    })
}

#[cfg(test)]
mod tests;
