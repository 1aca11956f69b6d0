//! The labels that a reader needs, so that the others need not be copied.

/// A hash of a label name. An index keeps it with each label, to pass over most labels without reading their text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NameTag(u8);

impl NameTag {
    pub(crate) fn of(name: &str) -> Self {
        Self(name.bytes().fold(0_u8, |tag, byte| tag.wrapping_mul(37).wrapping_add(byte)))
    }
}

/// A set of label names. It also holds the few other names that have the same tags, and a selection may return still
/// more labels. Series that differ only in labels which are left out stay separate, and then look alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Projection([u64; 4]);

impl Projection {
    pub const ALL: Self = Self([u64::MAX; 4]);

    pub fn of<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut words = [0; 4];
        for NameTag(tag) in names.into_iter().map(NameTag::of) {
            words[usize::from(tag / 64)] |= 1 << (tag % 64);
        }
        Self(words)
    }

    pub fn keeps(&self, name: &str) -> bool {
        self.keeps_tag(NameTag::of(name))
    }

    #[inline]
    pub(crate) fn keeps_tag(&self, NameTag(tag): NameTag) -> bool {
        self.0[usize::from(tag / 64)] >> (tag % 64) & 1 != 0
    }
}
