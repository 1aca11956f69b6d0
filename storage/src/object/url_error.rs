//! Errors from opening a store.

use std::io;
use std::path::PathBuf;

use pharos_http_client::cloud::CloudError;

/// The reason why a store URL cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    #[error(
        "object store url `{0}` is neither file:///DIR nor s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
    )]
    Unknown(String),
    #[error("object store directory {}", .dir.display())]
    Directory {
        dir: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("object store url `{url}`")]
    Store {
        url: String,
        #[source]
        source: object_store::Error,
    },
    #[error("object store url `{url}`")]
    Credentials {
        url: String,
        #[source]
        source: CloudError,
    },
}
