//! Lists and aborts the unfinished multipart uploads of an S3 bucket. `object_store` cannot list them.
//!
//! [`super::abandoned`] decides which of them are abandoned.

use std::time::Duration;

use http::{Method, StatusCode};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer};
use object_store::client::{HttpClient, HttpConnector, HttpRequestBody};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::signer::Signer;
use object_store::{ClientOptions, Error, Result};
use pharos_model::TimestampMs;
use serde::Deserialize;

use super::transport::Connector;

/// The settings for building a client. A client is needed only once a day, so none is cached.
#[derive(Clone)]
pub(super) struct MultipartConfig {
    pub builder: AmazonS3Builder,
    pub connector: Connector,
    /// This field and the next two duplicate settings of the builder.
    pub options: ClientOptions,
    pub region: String,
    pub is_requester_paying: bool,
}

pub(super) struct MultipartClient<'a> {
    config: &'a MultipartConfig,
    store: AmazonS3,
    http: HttpClient,
}

/// One response to `ListMultipartUploads`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct UploadPage {
    #[serde(default, rename = "Upload")]
    pub uploads: Vec<UnfinishedUpload>,
    #[serde(default)]
    is_truncated: bool,
    #[serde(default)]
    next_key_marker: String,
    #[serde(default)]
    next_upload_id_marker: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct UnfinishedUpload {
    /// The object key, including the prefix of the store.
    pub key: String,
    upload_id: String,
    initiated: Option<String>,
}

/// The upload after which a page starts.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PageMarker {
    key: String,
    upload_id: String,
}

impl MultipartConfig {
    pub(super) fn connect(&self) -> Result<MultipartClient<'_>> {
        let http = self.connector.connect(&self.options)?;
        let store = self.builder.clone().with_http_connector(self.connector.clone()).build()?;
        Ok(MultipartClient { config: self, store, http })
    }
}

impl MultipartClient<'_> {
    /// Returns one page of the uploads whose keys start with `prefix`. The request is not retried.
    pub(super) async fn list(&self, prefix: &str, after: Option<&PageMarker>) -> Result<UploadPage> {
        // Signing a URL is the only way to get the bucket's URL from the store. The signature in the query is
        // discarded.
        let mut url = self.store.signed_url(Method::GET, &Path::default(), Duration::ZERO).await?;
        url.query_pairs_mut().clear().append_key_only("uploads").append_pair("prefix", prefix);
        if let Some(PageMarker { key, upload_id }) = after {
            url.query_pairs_mut().append_pair("key-marker", key).append_pair("upload-id-marker", upload_id);
        }

        let mut request = http::Request::get(url.as_str()).body(HttpRequestBody::empty()).map_err(failed)?;
        let credential = self.store.credentials().get_credential().await?;
        AwsAuthorizer::new(&credential, "s3", &self.config.region)
            .with_request_payer(self.config.is_requester_paying)
            .authorize(&mut request, None);

        let response = self.http.execute(request).await.map_err(failed)?;
        let status = format!("the service responded with {}", response.status());
        match response.status() {
            StatusCode::OK => {
                let body = response.into_body().bytes().await.map_err(failed)?;
                quick_xml::de::from_reader(&body[..]).map_err(failed)
            }
            StatusCode::FORBIDDEN => Err(Error::PermissionDenied { path: prefix.to_owned(), source: status.into() }),
            _ => Err(failed(status)),
        }
    }

    pub(super) async fn abort(&self, upload: &UnfinishedUpload) -> Result<()> {
        self.store.abort_multipart(&Path::parse(&upload.key)?, &upload.upload_id).await
    }
}

impl UploadPage {
    /// Returns the marker of the next page, or `None` for the last page.
    pub(super) fn next_marker(self) -> Option<PageMarker> {
        self.is_truncated.then_some(PageMarker { key: self.next_key_marker, upload_id: self.next_upload_id_marker })
    }
}

impl UnfinishedUpload {
    /// Returns the start time of the upload, or `None` if the service does not report it.
    pub(super) fn initiated_ms(&self) -> Option<TimestampMs> {
        Some(chrono::DateTime::parse_from_rfc3339(self.initiated.as_ref()?).ok()?.timestamp_millis())
    }
}

fn failed(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Generic { store: "S3", source: source.into() }
}
