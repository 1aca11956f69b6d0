//! Compact storage of an alert's annotations.
//!
//! The same annotations reach a node in several ways: from an evaluation, from the Raft log, and in the messages of
//! other Alertmanagers. They are interned, so that the process holds one copy however they have arrived.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const LENGTH_BYTES: usize = size_of::<u32>();

/// The annotations that are in use, by their hash. After a collision, the newer ones take the entry.
static INTERNED: LazyLock<Mutex<HashMap<u64, Weak<Packed>>>> = LazyLock::new(Mutex::default);

/// A map from annotation names to values, which may be empty.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Annotations(Option<Arc<Packed>>);

#[derive(PartialEq, Eq)]
struct Packed {
    hash: u64,
    /// Alternating names and values, sorted by name, each prefixed with its length.
    bytes: Box<[u8]>,
}

impl Annotations {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the size of the names and values.
    pub fn bytes(&self) -> usize {
        self.packed().len()
    }

    /// Returns the names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut rest = self.packed();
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

    fn packed(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |packed| &packed.bytes)
    }
}

impl<N: AsRef<str>, T: AsRef<str>> From<&BTreeMap<N, T>> for Annotations {
    fn from(texts: &BTreeMap<N, T>) -> Self {
        let in_turn = || texts.iter().flat_map(|(name, text)| [name.as_ref(), text.as_ref()]);
        let mut bytes = Vec::with_capacity(in_turn().map(|text| LENGTH_BYTES + text.len()).sum());
        for text in in_turn() {
            let length = u32::try_from(text.len()).expect("no request has 4 GiB");
            bytes.extend_from_slice(&length.to_le_bytes());
            bytes.extend_from_slice(text.as_bytes());
        }
        Self((!bytes.is_empty()).then(|| intern(bytes.into())))
    }
}

impl<T: AsRef<str>, const COUNT: usize> From<[(&str, T); COUNT]> for Annotations {
    fn from(texts: [(&str, T); COUNT]) -> Self {
        Self::from(&BTreeMap::from(texts))
    }
}

fn intern(bytes: Box<[u8]>) -> Arc<Packed> {
    let mut hasher = DefaultHasher::new();
    hasher.write(&bytes);
    let hash = hasher.finish();
    // The lock is released before `known` is dropped, which may need it.
    let known = INTERNED.lock().get(&hash).and_then(Weak::upgrade);
    known.filter(|known| known.bytes == bytes).unwrap_or_else(|| {
        let packed = Arc::new(Packed { hash, bytes });
        INTERNED.lock().insert(hash, Arc::downgrade(&packed));
        packed
    })
}

impl Drop for Packed {
    fn drop(&mut self) {
        let mut interned = INTERNED.lock();
        if interned.get(&self.hash).is_some_and(|entry| entry.strong_count() == 0) {
            interned.remove(&self.hash);
        }
    }
}

impl Hash for Annotations {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.as_ref().map(|packed| packed.hash).hash(state);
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

    #[test]
    fn equal_annotations_are_stored_once_and_only_while_they_are_used() {
        let first = Annotations::from([("summary", "interned")]);
        let decoded: Annotations = serde_json::from_str(r#"{"summary":"interned"}"#).unwrap();
        assert_eq!(first.packed().as_ptr(), decoded.packed().as_ptr());
        let hash = first.0.as_ref().unwrap().hash;
        drop(first);
        assert!(INTERNED.lock().contains_key(&hash));
        drop(decoded);
        assert!(!INTERNED.lock().contains_key(&hash));
    }
}
