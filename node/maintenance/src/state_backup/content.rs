//! A text in a backup. One that may hold secrets is encrypted or left out.

use serde::{Deserialize, Serialize};

use super::keys::StateKeys;
use crate::restore_error::RestoreError;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Content {
    Plain(String),
    Encrypted(String),
    LeftOut,
}

impl Content {
    pub(super) fn secret(name: &str, text: &str, keys: &StateKeys) -> Result<Self, RestoreError> {
        Ok(keys.encrypt(name, text)?.map_or(Self::LeftOut, Self::Encrypted))
    }

    pub(super) fn text(&self, name: &str, keys: &StateKeys) -> Option<String> {
        match self {
            Self::Plain(text) => Some(text.clone()),
            Self::Encrypted(encrypted) => keys.decrypt(name, encrypted),
            Self::LeftOut => None,
        }
    }
}
