//! Gives each delta point an ID, by which the store tells a retry from another point with the same millisecond.
//!
//! An ID is a hash of the point and its stream, so a point keeps it when a collector encodes or batches it differently.
//! It is stored, and a retry may reach a node of another release, so the hash must never change.

use std::collections::HashMap;

use pharos_append::DELTA_SOURCE_SHIFT;
use twox_hash::XxHash3_64;

use super::attributes::{self, Attribute};
use super::message::Point;
use crate::wire::{BYTES, Reader, WireError};

/// The estimated memory for remembering one point until the end of its request.
pub(super) const POINT_BYTES: usize = 40;

/// The hash of what identifies a point, from its resource down to some level.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Identity(u64);

impl Identity {
    pub(super) fn with_bytes(self, bytes: &[u8]) -> Self {
        Self(XxHash3_64::oneshot_with_seed(self.0, bytes))
    }

    fn with_numbers(self, numbers: &[u64]) -> Self {
        numbers
            .iter()
            .fold(self, |hash, number| Self(0).with_bytes([hash.0, *number].map(u64::to_le_bytes).as_flattened()))
    }

    /// The order of the attributes does not matter.
    pub(super) fn with_attributes(self, attributes: &[Attribute<'_>]) -> Result<Self, WireError> {
        let mut sum = 0_u64;
        for (key, value) in attributes {
            sum = sum.wrapping_add(Self(0).with_bytes(key).with_bytes(&value.text()?).0);
        }
        Ok(self.with_numbers(&[sum]))
    }

    /// Adds the name, the version and the attributes of the scope in a `ScopeMetrics`.
    pub(super) fn with_scope(self, mut message: Reader<'_>) -> Result<Self, WireError> {
        let Some(scope) = message.next_message(1)? else { return Ok(self) };
        let mut fields = scope;
        let mut texts = [&b""[..]; 2];
        while let Some(tag) = fields.tag()? {
            match tag.field {
                1 | 2 if tag.wire_type == BYTES => texts[tag.field as usize - 1] = fields.bytes(tag.field)?,
                _ => fields.skip(tag)?,
            }
        }
        let attributes = attributes::read(scope, 3)?;
        if texts.iter().all(|text| text.is_empty()) && attributes.is_empty() {
            return Ok(self);
        }
        self.with_bytes(texts[0]).with_bytes(texts[1]).with_attributes(&attributes)
    }

    fn with_point(self, point: &Point<'_>) -> Result<Self, WireError> {
        let value = point.value.to_bits();
        let sum = point.sum.unwrap_or_default().to_bits();
        let mut hash = self
            .with_attributes(&point.attributes)?
            .with_numbers(&[point.start_ns, point.time_ns, value, sum, point.count, u64::from(point.is_marker())])
            .with_numbers(&point.counts);
        for side in [&point.positive, &point.negative].into_iter().filter(|side| !side.counts.is_empty()) {
            hash = hash.with_numbers(&[side.offset as u64]).with_numbers(&side.counts);
        }
        Ok(hash)
    }
}

/// How often each point has occurred in a request. Equal points in one request are not retries of each other.
#[derive(Clone, Debug, Default)]
pub(super) struct Occurrences(HashMap<u64, u64>);

impl Occurrences {
    /// Returns the ID of the next point of a request. `metric` is the identity of its metric.
    pub(super) fn identify(&mut self, metric: Identity, point: &Point<'_>) -> Result<u64, WireError> {
        let identity = metric.with_point(point)?;
        let count = self.0.entry(identity.0).or_default();
        *count += 1;
        Ok(identity.with_numbers(&[*count]).0 % (1 << DELTA_SOURCE_SHIFT))
    }
}
