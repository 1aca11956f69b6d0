//! Caches the type, help and unit of the metric families that one target exposes, for the API. Its size is bounded
//! regardless of what the target sends.

use std::sync::Arc;

use hashbrown::HashMap;
use pharos_model::{Metadata, MetricType};

/// Maximum number of families cached per target. Further families are ignored.
pub const FAMILIES_MAX: usize = 10_000;
/// Maximum number of origins per target. One line of each further origin is relabelled in every scrape.
const ORIGINS_MAX: usize = 2 * FAMILIES_MAX;
/// Maximum total size of one target's names, help texts and units, in bytes.
const BYTES_MAX: usize = 2 << 20;
/// Maximum length of a cached help text, unit or name, in bytes.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// Number of scrapes for which a family stays cached after it was last exposed.
const SCRAPES_KEPT: u64 = 10;

/// The metric metadata of one target.
#[derive(Debug, Default)]
pub struct MetadataCache {
    families: HashMap<Arc<str>, Entry>,
    /// The families that relabelling has produced in this scrape and the one before it.
    origins: HashMap<Origin, Link>,
    /// The total size of the names, help texts and units.
    bytes: usize,
    scrape: u64,
    /// Whether a limit has left out metadata.
    has_overflowed: bool,
    is_overflow_reported: bool,
}

#[derive(Debug)]
struct Entry {
    metadata: Metadata,
    seen_in: u64,
}

/// A metric family and its metadata.
#[derive(Debug, Default)]
pub(super) struct Family {
    pub(super) name: String,
    pub(super) metadata: Metadata,
}

/// Identifies the lines of one declared family that relabelling gives the same family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Origin {
    pub(super) declaration: u64,
    pub(super) tag: u16,
}

#[derive(Debug)]
struct Link {
    /// `None` for lines without metadata.
    family: Option<Arc<str>>,
    seen_in: u64,
}

impl Entry {
    fn text_bytes(&self) -> usize {
        self.metadata.help.len() + self.metadata.unit.len()
    }
}

impl MetadataCache {
    pub(super) fn set_type(&mut self, family: &str, metric_type: MetricType) {
        if self.ensure_cached(family) {
            self.change(family, |metadata, _| {
                metadata.metric_type = metric_type;
                true
            });
        }
    }

    pub(super) fn set_help(&mut self, family: &str, help: &str) {
        if self.ensure_cached(family) {
            self.change(family, |metadata, left| replace(&mut metadata.help, help, left));
        }
    }

    pub(super) fn set_unit(&mut self, family: &str, unit: &str) {
        if self.ensure_cached(family) {
            self.change(family, |metadata, left| replace(&mut metadata.unit, unit, left));
        }
    }

    /// Sets the family that relabelling gives the lines of `origin`.
    pub(super) fn set_stored(&mut self, origin: Origin, stored: Option<&Family>) {
        let mut family = None;
        if let Some(Family { name, metadata }) = stored {
            self.set_type(name, metadata.metric_type);
            self.set_help(name, &metadata.help);
            self.set_unit(name, &metadata.unit);
            let Some((cached, _)) = self.families.get_key_value(name.as_str()) else { return };
            family = Some(Arc::clone(cached));
        }
        if self.origins.len() < ORIGINS_MAX {
            self.origins.insert(origin, Link { family, seen_in: self.scrape });
        }
    }

    /// Marks the family of `origin` as exposed in this scrape. Returns `false` if it must be set first.
    pub(super) fn keep_stored(&mut self, origin: Origin) -> bool {
        let Some(link) = self.origins.get_mut(&origin) else { return false };
        link.seen_in = self.scrape;
        if let Some(entry) = link.family.as_ref().and_then(|family| self.families.get_mut(family)) {
            entry.seen_in = self.scrape;
        }
        true
    }

    /// Adds the family if it is new and there is room. Returns whether it is in the cache.
    fn ensure_cached(&mut self, family: &str) -> bool {
        if self.families.contains_key(family) {
            return true;
        }
        let has_room = self.families.len() < FAMILIES_MAX && self.bytes + family.len() <= BYTES_MAX;
        if !has_room || family.len() > TEXT_BYTES_MAX {
            self.has_overflowed = true;
            return false;
        }
        self.bytes += family.len();
        self.families.insert(family.into(), Entry { metadata: Metadata::default(), seen_in: self.scrape });
        true
    }

    /// Modifies a cached family. The closure's second argument is the number of bytes by which its strings may grow,
    /// and it returns whether the change fits.
    fn change(&mut self, family: &str, change: impl FnOnce(&mut Metadata, usize) -> bool) {
        let Some(entry) = self.families.get_mut(family) else { return };
        entry.seen_in = self.scrape;
        let others = self.bytes - entry.text_bytes();
        self.has_overflowed |= !change(&mut entry.metadata, BYTES_MAX - self.bytes);
        self.bytes = others + entry.text_bytes();
    }

    /// Completes a successful scrape and evicts the families that have not been exposed recently.
    pub(super) fn end_scrape(&mut self) {
        let oldest = self.scrape.saturating_sub(SCRAPES_KEPT);
        let bytes = &mut self.bytes;
        self.families.retain(|family, entry| {
            let stays = entry.seen_in >= oldest;
            if !stays {
                *bytes -= family.len() + entry.text_bytes();
            }
            stays
        });
        self.origins.retain(|_, link| link.seen_in == self.scrape);
        self.scrape += 1;
    }

    /// Returns true once, after a limit has first left out metadata.
    pub(super) fn take_first_overflow(&mut self) -> bool {
        self.has_overflowed && !std::mem::replace(&mut self.is_overflow_reported, true)
    }

    /// Returns the metadata of one family.
    pub fn get(&self, family: &str) -> Option<&Metadata> {
        self.families.get(family).map(|entry| &entry.metadata)
    }

    /// Returns all families, sorted by name.
    pub fn list(&self) -> Vec<(&str, &Metadata)> {
        let mut list: Vec<_> = self.families.iter().map(|(name, entry)| (&**name, &entry.metadata)).collect();
        list.sort_unstable_by_key(|(name, _)| *name);
        list
    }

    pub fn len(&self) -> usize {
        self.families.len()
    }

    pub fn is_empty(&self) -> bool {
        self.families.is_empty()
    }

    /// Returns the total size of the help texts, units and type names, as Prometheus counts it.
    pub fn text_bytes(&self) -> usize {
        let texts = self.families.values().map(|entry| &entry.metadata);
        texts.map(|m| m.help.len() + m.unit.len() + m.metric_type.as_str().len()).sum()
    }
}

/// Truncates a help text or a unit to the length limit, at a character boundary.
pub(super) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Replaces `slot` with the shortened `text`. Does not allocate if nothing changed.
/// Keeps the old value and returns false if the new one is longer by more than `growth_max`.
fn replace(slot: &mut String, text: &str, growth_max: usize) -> bool {
    let text = shortened(text);
    let fits = text.len() <= slot.len() + growth_max;
    if fits && slot != text {
        text.clone_into(slot);
    }
    fits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_forgotten_ten_scrapes_after_they_vanish() {
        let mut cache = MetadataCache::default();
        cache.set_help("a", "Help.");
        cache.set_type("a", MetricType::Counter);
        for _ in 0..=SCRAPES_KEPT {
            cache.end_scrape();
            assert_eq!(cache.get("a").map(|m| (m.metric_type, m.help.as_str())), Some((MetricType::Counter, "Help.")));
        }
        cache.end_scrape();
        assert!(cache.is_empty());
        assert_eq!(cache.bytes, 0);
    }

    #[test]
    fn a_target_cannot_fill_the_memory_with_metadata() {
        let mut cache = MetadataCache::default();
        for i in 0..FAMILIES_MAX + 10 {
            cache.set_type(&format!("f{i}"), MetricType::Gauge);
            assert_eq!(cache.take_first_overflow(), i == FAMILIES_MAX);
        }
        assert_eq!(cache.len(), FAMILIES_MAX);
        cache.set_help("f1", &"ü".repeat(10_000));
        assert!(cache.get("f1").unwrap().help.len() <= TEXT_BYTES_MAX);
        for i in 0..FAMILIES_MAX {
            cache.set_help(&format!("f{i}"), &"x".repeat(TEXT_BYTES_MAX));
        }
        assert!((BYTES_MAX - TEXT_BYTES_MAX..=BYTES_MAX).contains(&cache.bytes), "{}", cache.bytes);
        cache.set_help("f0", "short");
        assert_eq!(cache.get("f0").unwrap().help, "short");
    }
}
