//! Encodes and decodes manifests. A manifest in memory is the same for every format, and only [`v1`] knows how the
//! older format differs.

mod v1;

use serde::{Deserialize, Serialize};

use super::{Manifest, ManifestError};

/// A version of the stored form of a manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub enum ManifestFormat {
    /// The format before protocol version 7.
    V1 = 1,
    /// Adds the fields `imports` and `lost`.
    #[default]
    V2 = 2,
    /// Adds the field `expired`.
    V3 = 3,
}

impl ManifestFormat {
    pub const NEWEST: Self = Self::V3;
}

impl From<ManifestFormat> for u32 {
    fn from(format: ManifestFormat) -> Self {
        format as Self
    }
}

impl TryFrom<u32> for ManifestFormat {
    type Error = ManifestError;

    fn try_from(number: u32) -> Result<Self, ManifestError> {
        [Self::V1, Self::V2, Self::V3]
            .into_iter()
            .find(|format| *format as u32 == number)
            .ok_or(ManifestError::Format(number))
    }
}

impl Manifest {
    /// Returns the format to commit this manifest in. Only records of expiry need format 3.
    pub(super) fn required_format(&self) -> ManifestFormat {
        if self.expired.is_unused() { ManifestFormat::V2 } else { ManifestFormat::V3 }
    }

    /// Encodes the manifest in the format that it was read in or committed with.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let bytes = match self.format {
            ManifestFormat::V1 => serde_json::to_vec(&v1::to_stored(self.clone())),
            ManifestFormat::V2 | ManifestFormat::V3 => serde_json::to_vec(self),
        };
        bytes.expect("a manifest is plain data")
    }

    /// Decodes a manifest and verifies it against the checksum from its pointer.
    pub(crate) fn decode(bytes: &[u8], expected: u32) -> Result<Self, ManifestError> {
        let found = crc32fast::hash(bytes);
        if found != expected {
            return Err(ManifestError::Checksum { expected, found });
        }
        let stored: Self =
            serde_json::from_slice(bytes).map_err(|error| unknown_format(bytes).unwrap_or(error.into()))?;
        Ok(match stored.format {
            ManifestFormat::V1 => v1::from_stored(stored),
            ManifestFormat::V2 | ManifestFormat::V3 => stored,
        })
    }
}

/// Returns the error for a manifest of a later release, which is more useful than that for its first unknown field.
fn unknown_format(bytes: &[u8]) -> Option<ManifestError> {
    #[derive(Deserialize)]
    struct Header {
        format: u32,
    }
    ManifestFormat::try_from(serde_json::from_slice::<Header>(bytes).ok()?.format).err()
}

#[cfg(test)]
mod tests;
