//! `config/documents`: versioned configuration that all nodes share, written with compare-and-swap. A version of the
//! nodes' own configuration (`prometheus.yml`) is written only if this node can load it.
//!
//! Any client may list the documents. Reading their content and writing them requires `--web.enable-admin-api`, because
//! the content may be secret and a write can make the nodes read files and call servers.

mod diff;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use pharos_cluster::meta::{DOCUMENT_BYTES_MAX, Document, DocumentVersion, Documents};
use pharos_model::text;
use pharos_node::config::{Removal, find_removal};
use pharos_node::dropping::{DROP_DOCUMENT, DropDocument};
use pharos_node::views::VIEWS_DOCUMENT;
use pharos_node::{App, parse_patterns};
use serde::Serialize;
use serde_json::{Value, json};

use super::super::error::{ApiError, ErrorType};
use super::super::json::data_body;
use super::super::params::{Params, UrlParams};
use super::admin::allowed;
use super::{json_response, success};
use crate::HttpState;
use crate::authorization::Authorized;
use diff::diff;

/// The metadata of a version, without its content.
#[derive(Serialize)]
struct VersionInfo {
    version: u64,
    at_ms: i64,
    rolled_back_to: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<String>,
    bytes: usize,
}

impl From<&DocumentVersion> for VersionInfo {
    fn from(version: &DocumentVersion) -> Self {
        let DocumentVersion { version, at_ms, rolled_back_to, author, content } = version;
        Self {
            version: *version,
            at_ms: *at_ms,
            rolled_back_to: *rolled_back_to,
            author: author.clone(),
            bytes: content.len(),
        }
    }
}

pub(crate) async fn list(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    let documents = app.node.meta().read_documents().await?;
    let all: Vec<Value> = documents
        .listed()
        .map(|(name, document)| {
            let versions: Vec<VersionInfo> = document.versions().map(VersionInfo::from).collect();
            json!({"name": name, "version": document.current().version, "versions": versions})
        })
        .collect();
    Ok(success(&json!({"documents": all})))
}

pub(crate) async fn get(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    allowed(&app)?;
    let documents = app.node.meta().read_documents().await?;
    let document = document(&documents, &name)?;
    let shown = match number(&params, "version")? {
        None => document.current(),
        Some(version) => kept(&name, document, version)?,
    };
    Ok(success(&with_name(&name, shown, Some(&shown.content))))
}

pub(crate) async fn put(
    State(HttpState { app, bodies, .. }): State<HttpState>,
    Path(name): Path<String>,
    authorized: Authorized,
    UrlParams(params): UrlParams,
    body: Body,
) -> Result<Response, ApiError> {
    allowed(&app)?;

    // The body is the document regardless of its content type, so parameters come only from the URL.
    let expected = expected(&params)?;
    let force = params.flag("force")?;
    let body = bodies.read(body, DOCUMENT_BYTES_MAX).await.map_err(|error| {
        let retry_after = error.retry_after();
        let kind = if retry_after.is_some() { ErrorType::Unavailable } else { ErrorType::BadData };
        ApiError { retry_after, ..ApiError::new(kind, format!("reading the document: {error}")) }
    })?;
    let content = text::decode(body.bytes.to_vec())
        .map_err(|error| ApiError::bad_data(format!("the document is not valid text: {error}")))?;

    let warnings = checked(&app, &name, &content, expected, force).await?;
    let written =
        app.node.meta().put_document_by(authorized.author(), &name, expected, content, app.clock.now_ms()).await?;
    Ok(json_response(data_body(&with_name(&name, &written, None), &warnings, &[])))
}

pub(crate) async fn roll_back(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    allowed(&app)?;
    let expected = expected(&params)?;
    let to = number(&params, "to")?
        .ok_or_else(|| ApiError::bad_data("no to parameter provided: specify the version to roll back to"))?;
    let documents = app.node.meta().read_documents().await?;
    // Validate the old version again, because files that it references may have been deleted since. It was chosen by its
    // number, so it is not empty or truncated by accident.
    let old = kept(&name, document(&documents, &name)?, to)?;
    let warnings = checked(&app, &name, &old.content, expected, true).await?;
    let written =
        app.node.meta().roll_back_document(authorized.author(), &name, expected, to, app.clock.now_ms()).await?;
    Ok(json_response(data_body(&with_name(&name, &written, None), &warnings, &[])))
}

/// Returns a line diff of two versions, by default of the newest version and its predecessor.
pub(crate) async fn difference(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    allowed(&app)?;
    let documents = app.node.meta().read_documents().await?;
    let document = document(&documents, &name)?;

    let to = number(&params, "to")?.unwrap_or(document.current().version);
    let from = number(&params, "from")?.unwrap_or(to.saturating_sub(1));
    let content = |version: u64| match version {
        // Version 0 is the empty document.
        0 => Ok(String::new()),
        version => kept(&name, document, version).map(|kept| kept.content.clone()),
    };

    let old = content(from)?;
    let new = content(to)?;
    let lines =
        tokio::task::spawn_blocking(move || diff(&old, &new).iter().map(ToString::to_string).collect::<Vec<_>>());
    let lines = lines.await.map_err(|error| ApiError::new(ErrorType::Internal, error.to_string()))?;
    Ok(success(&json!({"name": name, "from": from, "to": to, "lines": lines})))
}

/// Validates the text that is to replace version `expected`, and returns its warnings. With `force`, it may look empty
/// or truncated, or drop series that are read.
async fn checked(
    app: &Arc<App>,
    name: &str,
    content: &str,
    expected: u64,
    force: bool,
) -> Result<Vec<String>, ApiError> {
    // The budget is larger than that of a query, because a document holds many rules and some are parsed repeatedly.
    const PATTERN_BYTES_MAX: usize = 256 << 20;
    if name == VIEWS_DOCUMENT {
        let checked = Box::pin(app.views.check_names(content, &app.memory)).await;
        checked.map_err(|error| ApiError::bad_data(format!("document {name} was not written: {error}")))?;
    }

    let shared = app.clone();
    let owned_name = name.to_owned();
    let content = content.to_owned();
    let documents = app.node.meta().read_documents().await?;
    let check = move || {
        let mut warnings = shared.check_document(&owned_name, &content)?;
        let old = documents.get(&owned_name).and_then(|document| document.version(expected));
        match old.and_then(|old| find_removal(&owned_name, &old.content, &content)) {
            Some(Removal::Accident(reason)) if !force => {
                return Err(format!(
                    "{reason}. If that is intended, push it with --force, or add the parameter force=true"
                ));
            }
            Some(Removal::Accident(warning) | Removal::Edit(warning)) => warnings.push(warning),
            None => {}
        }
        let drops = (owned_name == DROP_DOCUMENT).then(|| DropDocument::read(&content)).transpose()?;
        Ok((warnings, drops))
    };

    let checked = parse_patterns(app, PATTERN_BYTES_MAX, check).await.map_err(|error| error.to_string());
    let refusal = |error: String| ApiError::bad_data(format!("document {name} was not written: {error}"));
    let (mut warnings, drops) = checked.and_then(|(checked, _)| checked).map_err(refusal)?;

    if let Some(drops) = drops {
        let conflicts = app.drop_conflicts(&drops).await;
        if !force && !conflicts.is_empty() {
            return Err(refusal(format!(
                "it drops series that are in use: {}. If that is intended, push it with --force, or add the parameter force=true",
                conflicts.join("; ")
            )));
        }
        warnings.extend(conflicts);
    }

    Ok(warnings)
}

fn with_name(name: &str, version: &DocumentVersion, content: Option<&str>) -> Value {
    let mut data = json!({"name": name});
    let fields = data.as_object_mut().expect("it is an object");
    if let Ok(Value::Object(info)) = serde_json::to_value(VersionInfo::from(version)) {
        fields.extend(info);
    }
    fields.extend(content.map(|content| ("content".to_owned(), Value::from(content))));
    data
}

fn document<'a>(documents: &'a Documents, name: &str) -> Result<&'a Document, ApiError> {
    documents.get(name).ok_or_else(|| {
        let names: Vec<&str> = documents.listed().map(|(name, _)| name).collect();
        let others = if names.is_empty() {
            "no documents exist".to_owned()
        } else {
            format!("existing documents: {}", names.join(", "))
        };
        ApiError::new(ErrorType::NotFound, format!("there is no document {name}; {others}"))
    })
}

fn kept<'a>(name: &str, document: &'a Document, version: u64) -> Result<&'a DocumentVersion, ApiError> {
    document.version(version).ok_or_else(|| {
        let oldest = document.versions().next().map_or(0, |oldest| oldest.version);
        let text = format!(
            "version {version} of document {name} is not available, the retained versions are {oldest} to {}",
            document.current().version
        );
        ApiError::new(ErrorType::NotFound, text)
    })
}

fn expected(params: &Params) -> Result<u64, ApiError> {
    number(params, "expected")?.ok_or_else(|| {
        ApiError::bad_data(
            "no expected parameter provided: set it to the document's current version, or to 0 for a new document, so that concurrent changes are not overwritten",
        )
    })
}

fn number(params: &Params, name: &str) -> Result<Option<u64>, ApiError> {
    let read = |text: &str| {
        text.parse().map_err(|_| ApiError::invalid_parameter(name, format!("{text:?} is not a version number")))
    };
    params.get(name).map(read).transpose()
}
