//! Reads and writes an object that holds JSON with a format number.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::BackupError;
use crate::object::{Bucket, ObjectError};

const FORMAT: u32 = 1;

pub(super) async fn read<T: DeserializeOwned>(bucket: &Bucket, key: &str) -> Result<Option<T>, BackupError> {
    let Some(bytes) = bucket.get_optional(key).await? else { return Ok(None) };
    let unreadable = |reason: String| BackupError::Unreadable { key: key.to_owned(), reason };
    let value: Value = serde_json::from_slice(&bytes).map_err(|error| unreadable(error.to_string()))?;
    if value["format"] != FORMAT {
        return Err(unreadable(format!("it has format {}", value["format"])));
    }
    serde_json::from_value(value).map(Some).map_err(|error| unreadable(error.to_string()))
}

pub(super) async fn write(bucket: &Bucket, key: &str, content: &(impl Serialize + Sync)) -> Result<(), ObjectError> {
    let mut value = serde_json::to_value(content).expect("the content is plain data");
    value["format"] = FORMAT.into();
    bucket.put(key, value.to_string().into()).await
}
