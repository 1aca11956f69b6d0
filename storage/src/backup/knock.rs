//! Finds out through the store whether the cluster that owns it is running. The caller creates an object, and any
//! running node of that cluster deletes it. This needs no clock, and a copy of the store never seems to be in use.

use bytes::Bytes;

use crate::object::{Bucket, ObjectError};
use crate::restore::STATE_DIRECTORY;

/// The object with which one cluster is asked whether it is running.
#[derive(Clone, Debug)]
pub struct Knock {
    bucket: Bucket,
    key: String,
}

impl Knock {
    pub fn new(bucket: &Bucket, cluster: &str) -> Self {
        Self { bucket: bucket.clone(), key: format!("{STATE_DIRECTORY}/nodes/{cluster}.knock") }
    }

    pub async fn send(&self) -> Result<(), ObjectError> {
        self.bucket.put(&self.key, Bytes::new()).await
    }

    pub async fn is_pending(&self) -> Result<bool, ObjectError> {
        self.bucket.exists(&self.key).await
    }

    /// Deletes the object if it exists. A caller that is still waiting takes that for a response.
    pub async fn clear(&self) -> Result<(), ObjectError> {
        if self.is_pending().await? { self.bucket.delete(&self.key).await } else { Ok(()) }
    }
}
