//! Errors from opening a store.

use std::io;
use std::path::PathBuf;

use pharos_http_client::cloud::CloudError;
use pharos_model::redact;

/// The reason why a store URL cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    #[error(
        "object store url `{}` is neither file:///DIR nor s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX",
        redact::url(.0)
    )]
    Unknown(String),
    #[error("object store url `{}` cannot hold credentials: pass them in environment variables", redact::url(.0))]
    HasCredentials(String),
    #[error("object store directory {}", .dir.display())]
    Directory {
        dir: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("object store url `{}`", redact::url(url))]
    Store {
        url: String,
        #[source]
        source: object_store::Error,
    },
    #[error("object store url `{}`", redact::url(url))]
    Credentials {
        url: String,
        #[source]
        source: CloudError,
    },
}
