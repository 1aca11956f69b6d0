//! Opens the store that a URL names: `file:///DIR`, `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or
//! `az://CONTAINER/PREFIX`.

use std::path::PathBuf;
use std::sync::Arc;

use object_store::local::LocalFileSystem;
use pharos_fs::FileSystem;

use super::clients::Clients;
use super::{Bucket, LocalRoot, ObjectMetrics, UrlError, azure, gcs, s3};

impl Bucket {
    /// Opens a store, and creates the directory of a local store. `environment` provides the standard `AWS_*`
    /// variables, including the profile and endpoint overrides (`AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`,
    /// `AWS_ENDPOINT`). An `http:` endpoint is allowed. `GOOGLE_*` and `AZURE_*` work the same way.
    pub fn open(
        url: &str,
        environment: impl IntoIterator<Item = (String, String)>,
        files: Arc<dyn FileSystem>,
        metrics: ObjectMetrics,
    ) -> Result<Self, UrlError> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let open = match scheme {
            "file" if rest.starts_with('/') => return open_directory(url, PathBuf::from(rest), files, metrics),
            "s3" if !rest.is_empty() => s3::open,
            "gs" if !rest.is_empty() => gcs::open,
            "az" if !rest.is_empty() => azure::open,
            _ => return Err(UrlError::Unknown(url.to_owned())),
        };

        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        // The name of the bucket and the prefix are in the path of every request, which errors quote.
        if (bucket.contains(':') && rest.contains('@')) || bucket.contains('?') || has_signature(prefix) {
            return Err(UrlError::HasCredentials(url.to_owned()));
        }

        let environment = environment.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        let Clients { reads, writes, probes, availability, multipart } = open(url, bucket, &environment)?;
        let multipart = multipart.map(Arc::new);
        Ok(Bucket { writes, probes, availability, multipart, ..Bucket::new(reads, prefix, metrics) })
    }
}

fn has_signature(prefix: &str) -> bool {
    prefix.split(['?', '&']).skip(1).any(|parameter| parameter.starts_with("sig="))
}

fn open_directory(
    url: &str,
    dir: PathBuf,
    files: Arc<dyn FileSystem>,
    metrics: ObjectMetrics,
) -> Result<Bucket, UrlError> {
    files.create_dir_all(&dir).map_err(|source| UrlError::Directory { dir: dir.clone(), source })?;
    let store =
        LocalFileSystem::new_with_prefix(&dir).map_err(|source| UrlError::Store { url: url.to_owned(), source })?;
    let local = Some(LocalRoot { dir, files });
    Ok(Bucket { local, ..Bucket::new(Arc::new(store), "", metrics) })
}
