//! Label sets, stored in a single canonical byte encoding.
//!
//! The encoding is a sequence of name and value strings, sorted by name. Each string has a length prefix: one byte for
//! lengths below 255, or else the byte 255 followed by three little-endian bytes. This is the packed form of
//! Prometheus' `stringlabels` build, so its xxhash64 equals the hash that Prometheus computes, which `limit_ratio`
//! makes observable.
//!
//! Invariants: names are unique and in ascending byte order, and all strings are UTF-8. No name or value is empty,
//! because an empty value means that the label is absent.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use regex::Regex;

/// The label that carries the metric name.
pub const METRIC_NAME: &str = "__name__";
/// The label that carries the type of a metric, if type and unit labels are enabled.
pub const TYPE_LABEL: &str = "__type__";
/// The label that carries the unit of a metric, if type and unit labels are enabled.
pub const UNIT_LABEL: &str = "__unit__";
/// The label of a classic histogram's bucket bound.
pub const BUCKET_LABEL: &str = "le";
/// The metric in which nodes record what is read.
pub const USAGE_METRIC: &str = "pharos_usage";
/// The metric in which the alert history records silences.
pub const SILENCES_METRIC: &str = "ALERTS_SILENCES";
/// The maximum length of a name or value in the canonical encoding, in bytes.
pub const LABEL_BYTES_MAX: usize = (1 << 24) - 1;

/// One label, borrowed from a [`LabelSet`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Label<'a> {
    pub name: &'a str,
    pub value: &'a str,
}

/// The reason why bytes or pairs do not form a valid label set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelsError {
    #[error("label set ends in the middle of a label")]
    Truncated,
    #[error("label name or value is not valid UTF-8")]
    InvalidUtf8,
    #[error("label name `{0}` is duplicated")]
    Duplicate(String),
    #[error("label name `{0}` is out of order")]
    Unsorted(String),
    #[error("label name or value is empty")]
    Empty,
    #[error("label `{name}` is {bytes} bytes long, the limit is {LABEL_BYTES_MAX}")]
    TooLong { name: String, bytes: usize },
}

/// An immutable, cheaply cloned set of labels. Equality, hash and order are those of its labels.
#[derive(Clone)]
pub struct LabelSet(Arc<[u8]>);

impl LabelSet {
    /// Returns the empty label set.
    pub fn empty() -> Self {
        Self(Arc::from([]))
    }

    /// Builds a label set from pairs in any order. A later pair replaces an earlier one with the same name, and empty
    /// values are omitted.
    pub fn from_pairs<N: AsRef<str>, V: AsRef<str>>(pairs: impl IntoIterator<Item = (N, V)>) -> Self {
        let mut builder = LabelSetBuilder::default();
        for (name, value) in pairs {
            builder.set(name.as_ref(), value.as_ref());
        }
        builder.build()
    }

    /// Builds a label set from untrusted bytes, such as from a disk or a peer. Checks every invariant.
    pub fn from_canonical(bytes: &[u8]) -> Result<Self, LabelsError> {
        let mut rest = bytes;
        let mut last: Option<&str> = None;
        while !rest.is_empty() {
            let name = take_checked(&mut rest)?;
            let value = take_checked(&mut rest)?;
            if name.is_empty() || value.is_empty() {
                return Err(LabelsError::Empty);
            }
            match last.map(|last| last.cmp(name)) {
                Some(Ordering::Equal) => return Err(LabelsError::Duplicate(name.to_owned())),
                Some(Ordering::Greater) => return Err(LabelsError::Unsorted(name.to_owned())),
                _ => last = Some(name),
            }
        }
        Ok(Self(Arc::from(bytes)))
    }

    /// Builds a label set from bytes that this process wrote with [`push_label`] in name order, or read from another
    /// `LabelSet`. The invariants are checked only in debug builds.
    pub fn from_canonical_trusted(bytes: &[u8]) -> Self {
        debug_assert!(Self::from_canonical(bytes).is_ok(), "not a canonical label set");
        Self(Arc::from(bytes))
    }

    /// Returns the canonical bytes, which serve as the series identity, the grouping key and the join key.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of labels. This scans the whole encoding.
    pub fn len(&self) -> usize {
        iter_encoded(&self.0).count()
    }

    pub fn iter(&self) -> Iter<'_> {
        iter_canonical(&self.0)
    }

    /// Returns the value of a label, or `None` if the label is absent.
    pub fn get(&self, name: &str) -> Option<&str> {
        value_in(&self.0, name)
    }

    /// Returns the value of a label, or an empty string if the label is absent, as in PromQL.
    pub fn get_or_empty(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub fn metric_name(&self) -> Option<&str> {
        self.get(METRIC_NAME)
    }

    /// Returns a set with only the labels whose name `keep` accepts.
    pub fn filter(&self, mut keep: impl FnMut(&str) -> bool) -> Self {
        let mut bytes = Vec::with_capacity(self.0.len());
        for label in self.iter().filter(|label| keep(label.name)) {
            push_label(&mut bytes, label.name, label.value);
        }
        if bytes.len() == self.0.len() { self.clone() } else { Self(Arc::from(bytes)) }
    }

    /// Returns the set with one label added or replaced. An empty value removes the label.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut bytes = self.0.to_vec();
        set_label(&mut bytes, name, value);
        Self(Arc::from(bytes))
    }

    /// Returns the set without the given label.
    pub fn without(&self, name: &str) -> Self {
        self.filter(|other| other != name)
    }

    /// Returns a builder that is initialized with this set.
    pub fn to_builder(&self) -> LabelSetBuilder {
        LabelSetBuilder { labels: self.iter().map(|l| (l.name.to_owned(), l.value.to_owned())).collect() }
    }

    /// Returns the xxhash64 of the canonical bytes with seed 0, which is the hash of Prometheus' `stringlabels` build.
    pub fn hash64(&self) -> u64 {
        twox_hash::XxHash64::oneshot(0, &self.0)
    }
}

/// Iterates over the labels in canonical bytes that are known to be valid.
pub fn iter_canonical(bytes: &[u8]) -> Iter<'_> {
    Iter { rest: bytes }
}

/// Returns the value of a label in canonical bytes that are known to be valid.
#[inline]
pub fn value_in<'a>(bytes: &'a [u8], name: &str) -> Option<&'a str> {
    let label = iter_encoded(bytes).find(|label| label.name == name.as_bytes())?;
    Some(std::str::from_utf8(label.value).expect(VALID))
}

/// A label in the canonical encoding, as raw bytes without UTF-8 validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodedLabel<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
    /// The name and value with their length prefixes, as [`push_label`] writes them.
    pub encoded: &'a [u8],
}

/// Iterates over the raw labels in canonical bytes that are known to be valid, for callers that copy labels by name.
/// This is much cheaper than [`iter_canonical`], which revalidates names and values as UTF-8.
#[inline]
pub fn iter_encoded(bytes: &[u8]) -> impl Iterator<Item = EncodedLabel<'_>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let start = rest;
        let name = take_bytes(&mut rest).expect(VALID);
        let value = take_bytes(&mut rest).expect(VALID);
        Some(EncodedLabel { name, value, encoded: &start[..start.len() - rest.len()] })
    })
}

/// Appends one label to a buffer of canonical bytes. The caller must append names in ascending order.
///
/// # Panics
/// Panics if the name or value is longer than [`LABEL_BYTES_MAX`]. Decoders reject such labels earlier.
#[inline]
pub fn push_label(out: &mut Vec<u8>, name: &str, value: &str) {
    push_str(out, name);
    push_str(out, value);
}

/// Appends the labels whose names `keeps` accepts, from canonical bytes that are known to be valid.
#[inline]
pub fn push_filtered(out: &mut Vec<u8>, labels: &[u8], keeps: impl Fn(&[u8]) -> bool) {
    // Adjacent labels are copied together.
    let mut run = 0..0;
    for label in iter_encoded(labels) {
        let end = run.end + label.encoded.len();
        if !keeps(label.name) {
            if !run.is_empty() {
                out.extend_from_slice(&labels[run.clone()]);
            }
            run.start = end;
        }
        run.end = end;
    }
    out.extend_from_slice(&labels[run]);
}

/// Sets one label in a buffer of canonical bytes, which is much cheaper than a [`LabelSetBuilder`]. An empty value
/// removes the label. Panics like [`push_label`].
pub fn set_label(labels: &mut Vec<u8>, name: &str, value: &str) {
    let earlier = iter_encoded(labels).take_while(|label| label.name < name.as_bytes());
    let start: usize = earlier.map(|label| label.encoded.len()).sum();
    let old = iter_encoded(&labels[start..]).next().filter(|label| label.name == name.as_bytes());
    let end = start + old.map_or(0, |label| label.encoded.len());
    labels.drain(start..end);
    if !value.is_empty() {
        let later_bytes = labels.len() - start;
        push_label(labels, name, value);
        labels[start..].rotate_left(later_bytes);
    }
}

#[inline]
fn push_str(out: &mut Vec<u8>, s: &str) {
    assert!(s.len() <= LABEL_BYTES_MAX, "label string beyond LABEL_BYTES_MAX");
    if s.len() < 255 {
        out.push(s.len() as u8);
    } else {
        out.push(255);
        out.extend_from_slice(&(s.len() as u32).to_le_bytes()[..3]);
    }
    out.extend_from_slice(s.as_bytes());
}

#[inline]
fn split_len(bytes: &[u8]) -> Option<(usize, &[u8])> {
    match bytes {
        [255, a, b, c, rest @ ..] => Some((u32::from_le_bytes([*a, *b, *c, 0]) as usize, rest)),
        [255, ..] | [] => None,
        [n, rest @ ..] => Some((*n as usize, rest)),
    }
}

fn take_checked<'a>(rest: &mut &'a [u8]) -> Result<&'a str, LabelsError> {
    std::str::from_utf8(take_bytes(rest)?).map_err(|_| LabelsError::InvalidUtf8)
}

#[inline]
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], LabelsError> {
    let (len, tail) = split_len(rest).ok_or(LabelsError::Truncated)?;
    let (head, tail) = tail.split_at_checked(len).ok_or(LabelsError::Truncated)?;
    *rest = tail;
    Ok(head)
}

/// The `expect` message for iterating over canonical bytes, which cannot fail.
const VALID: &str = "canonical bytes are checked when the label set is made";

/// An iterator over the labels of a set, in name order.
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for Iter<'a> {
    type Item = Label<'a>;

    fn next(&mut self) -> Option<Label<'a>> {
        if self.rest.is_empty() {
            return None;
        }
        let name = take_checked(&mut self.rest).expect(VALID);
        let value = take_checked(&mut self.rest).expect(VALID);
        Some(Label { name, value })
    }
}

impl<'a> IntoIterator for &'a LabelSet {
    type Item = Label<'a>;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl PartialEq for LabelSet {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for LabelSet {}

impl Hash for LabelSet {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl PartialOrd for LabelSet {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Compares label by label, names before values, which is how Prometheus sorts results.
impl Ord for LabelSet {
    fn cmp(&self, other: &Self) -> Ordering {
        cmp_canonical(&self.0, &other.0)
    }
}

/// Compares two encodings label by label. Strings are compared as bytes, which gives the same order as `str`.
pub fn cmp_canonical(mut a: &[u8], mut b: &[u8]) -> Ordering {
    // The strings within a common prefix are equal, and label sets that are compared usually have a long one.
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    let unequal_len = a.len() - 8 * words.take_while(|(a, b)| a == b).count();
    while !a.is_empty() && !b.is_empty() {
        let of_a = take_bytes(&mut a).expect(VALID);
        let of_b = take_bytes(&mut b).expect(VALID);
        if a.len() < unequal_len
            && let order @ (Ordering::Less | Ordering::Greater) = of_a.cmp(of_b)
        {
            return order;
        }
    }
    a.len().cmp(&b.len())
}

impl Default for LabelSet {
    fn default() -> Self {
        Self::empty()
    }
}

/// Formats the set as Prometheus does: `{a="b", c="d"}`, with the metric name among the labels and values quoted as in
/// Go. A name that is not a legacy identifier is also quoted.
impl fmt::Display for LabelSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (i, label) in self.iter().enumerate() {
            if i > 0 {
                f.write_str(", ")?;
            }
            if is_legacy_label_name(label.name) {
                f.write_str(label.name)?;
            } else {
                f.write_str(&quote(label.name))?;
            }
            write!(f, "={}", quote(label.value))?;
        }
        f.write_str("}")
    }
}

impl fmt::Debug for LabelSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns whether the name matches `[a-zA-Z_][a-zA-Z0-9_]*`.
pub fn is_legacy_label_name(name: &str) -> bool {
    let mut bytes = name.bytes();
    bytes.next().is_some_and(|b| b.is_ascii_alphabetic() || b == b'_')
        && bytes.all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Returns whether the name matches `[a-zA-Z_:][a-zA-Z0-9_:]*`.
pub fn is_legacy_metric_name(name: &str) -> bool {
    let ok = |b: u8| b.is_ascii_alphabetic() || b == b'_' || b == b':';
    let mut bytes = name.bytes();
    bytes.next().is_some_and(ok) && bytes.all(|b| ok(b) || b.is_ascii_digit())
}

/// Returns the string in double quotes, escaped as by Go's `strconv.Quote`.
pub fn quote(s: &str) -> String {
    let mut out = String::with_capacity(s.len() + 2);
    out.push('"');
    for c in s.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{7}' => out.push_str("\\a"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{b}' => out.push_str("\\v"),
            c if (c as u32) < 0x20 || c as u32 == 0x7f => out.push_str(&format!("\\x{:02x}", c as u32)),
            c if !is_printable(c) && c as u32 > 0xffff => out.push_str(&format!("\\U{:08x}", c as u32)),
            c if !is_printable(c) => out.push_str(&format!("\\u{:04x}", c as u32)),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Returns whether Go's `strconv.IsPrint` accepts the character: letters, marks, numbers, punctuation, symbols and the
/// ASCII space.
fn is_printable(c: char) -> bool {
    static OTHERS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"^[\p{M}\p{P}\p{S}]$").expect("a constant pattern compiles"));
    matches!(c, ' '..='~') || c.is_alphanumeric() || OTHERS.is_match(c.encode_utf8(&mut [0; 4]))
}

/// A builder that collects labels in any order and produces a [`LabelSet`].
#[derive(Clone, Debug, Default)]
pub struct LabelSetBuilder {
    /// The labels, sorted by name. No value is empty.
    labels: Vec<(String, String)>,
}

impl LabelSetBuilder {
    /// Sets a label; an empty value removes it.
    pub fn set(&mut self, name: &str, value: &str) -> &mut Self {
        match self.labels.binary_search_by(|(n, _)| n.as_str().cmp(name)) {
            Ok(i) if value.is_empty() => drop(self.labels.remove(i)),
            Ok(i) => value.clone_into(&mut self.labels[i].1),
            Err(_) if value.is_empty() => {}
            Err(i) => self.labels.insert(i, (name.to_owned(), value.to_owned())),
        }
        self
    }

    pub fn remove(&mut self, name: &str) -> &mut Self {
        self.set(name, "")
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        let i = self.labels.binary_search_by(|(n, _)| n.as_str().cmp(name)).ok()?;
        Some(&self.labels[i].1)
    }

    pub fn iter(&self) -> impl Iterator<Item = Label<'_>> + Clone {
        self.labels.iter().map(|(name, value)| Label { name, value })
    }

    pub fn retain(&mut self, mut keep: impl FnMut(Label<'_>) -> bool) {
        self.labels.retain(|(name, value)| keep(Label { name, value }));
    }

    pub fn is_empty(&self) -> bool {
        self.labels.is_empty()
    }

    pub fn build(&self) -> LabelSet {
        let mut bytes = Vec::with_capacity(self.labels.iter().map(|(n, v)| n.len() + v.len() + 2).sum());
        for (name, value) in &self.labels {
            push_label(&mut bytes, name, value);
        }
        LabelSet(Arc::from(bytes))
    }
}

#[cfg(test)]
mod tests;
