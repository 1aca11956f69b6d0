//! Compact storage of an alert's annotations in a single allocation. An alert has few annotations, but a node has many
//! alerts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

const LENGTH_BYTES: usize = size_of::<u32>();

/// A map from annotation names to values, which may be empty. Clones share the allocation.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Annotations(
    /// Alternating names and values, sorted by name, each prefixed with its length.
    Arc<[u8]>,
);

impl Annotations {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Returns the names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut rest = &*self.0;
        let mut next = move || {
            let (length, behind) = rest.split_first_chunk::<LENGTH_BYTES>()?;
            let text;
            (text, rest) = behind.split_at(u32::from_le_bytes(*length) as usize);
            Some(std::str::from_utf8(text).expect("they were put together from texts"))
        };
        std::iter::from_fn(move || Some((next()?, next()?)))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(known, _)| *known == name).map(|(_, text)| text)
    }

    pub fn to_map(&self) -> BTreeMap<String, String> {
        self.iter().map(|(name, text)| (name.to_owned(), text.to_owned())).collect()
    }
}

impl<N: AsRef<str>, T: AsRef<str>> From<&BTreeMap<N, T>> for Annotations {
    fn from(texts: &BTreeMap<N, T>) -> Self {
        if texts.is_empty() {
            return Self::default();
        }
        let in_turn = || texts.iter().flat_map(|(name, text)| [name.as_ref(), text.as_ref()]);
        let mut bytes = Vec::with_capacity(in_turn().map(|text| LENGTH_BYTES + text.len()).sum());
        for text in in_turn() {
            let length = u32::try_from(text.len()).expect("no request has 4 GiB");
            bytes.extend_from_slice(&length.to_le_bytes());
            bytes.extend_from_slice(text.as_bytes());
        }
        Self(bytes.into())
    }
}

impl fmt::Debug for Annotations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for Annotations {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Annotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, String>::deserialize(deserializer).map(|texts| Self::from(&texts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_round_trip_in_sorted_order() {
        let annotations = Annotations::from(&BTreeMap::from([("b", ""), ("a", "ä \"x\""), ("", "none")]));
        assert_eq!(annotations.iter().collect::<Vec<_>>(), [("", "none"), ("a", "ä \"x\""), ("b", "")]);
        assert_eq!((annotations.get("b"), annotations.get("c")), (Some(""), None));
        let json = serde_json::to_string(&annotations).unwrap();
        assert_eq!(json, r#"{"":"none","a":"ä \"x\"","b":""}"#);
        assert_eq!(serde_json::from_str::<Annotations>(&json).unwrap(), annotations);
        assert!(Annotations::from(&BTreeMap::<&str, &str>::new()).is_empty());
    }
}
