//! Groups the series of a request by the value of a label. A tenant's *share* is the groups that it gets.
//!
//! The request is decompressed and translated once. A share is a copy of some of its bytes, so the series cache and all
//! checks treat it as a request of its own.

use std::collections::HashMap;
use std::ops::Range;

use pharos_model::Metadata;
use pharos_model::labels::METRIC_NAME;

use super::decoder::to_model;
use super::labels::value_of;
use super::memory::Meter;
use super::metadata::families_of;
use super::rejections::Rejections;
use super::{Decode, DecodeOptions, RequestField, RequestLimits, RequestReader, WriteError};

/// The estimated memory of a series and of a group, beside their bytes. A small share charges nothing itself.
const SERIES_BYTES: usize = 160;
const GROUP_BYTES: usize = 256;

/// One part of a request in remote write 1.0 encoding.
pub(super) struct GroupedPart {
    body: Vec<u8>,
    is_delta: bool,
    pub(super) groups: Groups,
    /// The samples that were rejected before their labels were known.
    pub(super) rejections: Rejections,
}

#[derive(Default)]
pub(super) struct Groups {
    /// The value of each group, which is empty for the series without the label.
    pub values: Vec<String>,
    pub list: Vec<Group>,
    /// The metadata that belongs to no series of the request.
    pub detached: Vec<(String, Metadata)>,
    numbers: HashMap<String, usize>,
    last: usize,
}

#[derive(Default)]
pub(super) struct Group {
    pub samples: usize,
    /// The positions of its series, and of their metadata, in the body.
    ranges: Vec<Range<usize>>,
    /// The position of the last metadata among them.
    described: Range<usize>,
}

/// The metadata that describes the following series of its family.
#[derive(Default)]
struct Description {
    family: Vec<u8>,
    range: Range<usize>,
}

/// What a request has had so far. The limits of a request apply to all of its shares together.
#[derive(Default)]
struct Counts {
    series: usize,
    samples: usize,
    exemplars: usize,
    metadata: usize,
}

impl GroupedPart {
    /// Takes the next part of a request.
    pub(super) fn read(request: &mut dyn Decode, options: DecodeOptions<'_>, label: &str) -> Result<Self, WriteError> {
        let is_delta = request.is_delta();
        let mut body = Vec::new();
        let mut rejections = Rejections::default();
        let length = request.decode(options, &mut body, &mut rejections)?.len();
        body.truncate(length);

        let groups = Groups::read(&body, options, label, request.has_detached_metadata())?;
        Ok(Self { body, is_delta, groups, rejections })
    }

    /// Returns the request that has the groups with these indexes.
    pub(super) fn share<'a>(&'a self, groups: &'a [usize]) -> impl Decode + 'a {
        Share { part: self, groups }
    }
}

impl Groups {
    fn read(body: &[u8], options: DecodeOptions<'_>, label: &str, is_detached: bool) -> Result<Self, WriteError> {
        let mut groups = Self::default();
        let mut description = Description::default();
        let mut counts = Counts::default();
        let mut meter = options.memory.meter();
        meter.add(body.len())?;

        let mut walker = RequestReader::new(body).with_samples_max(options.limits.samples_max);
        loop {
            counts.check(options.limits)?;
            let start = walker.position();
            let (labels, samples, exemplars) = match walker.next_plain() {
                Some(series) => (series.labels, 1, 0),
                None => match walker.next()? {
                    None => return Ok(groups),
                    Some(RequestField::Series(series)) => (series.labels, series.sample_count(), series.exemplars),
                    Some(RequestField::Metadata(entry)) => {
                        counts.metadata += 1;
                        meter.add(SERIES_BYTES)?;
                        if is_detached {
                            groups.detached.push(to_model(entry));
                        } else {
                            entry.family.clone_into(&mut description.family);
                            description.range = start..walker.position();
                        }
                        continue;
                    }
                },
            };

            counts.series += 1;
            counts.samples += samples;
            counts.exemplars += exemplars;
            meter.add(SERIES_BYTES)?;

            let group = groups.find_or_add(value_of(labels, label), &mut meter)?;
            if group.described != description.range && description.is_of(value_of(labels, METRIC_NAME)) {
                meter.add(description.range.len())?;
                group.described = description.range.clone();
                group.push(description.range.clone());
            }
            group.samples += samples;
            group.push(start..walker.position());
        }
    }

    fn find_or_add(&mut self, value: &str, meter: &mut Meter) -> Result<&mut Group, WriteError> {
        // The series of a target are adjacent, and usually have one value.
        if self.values.get(self.last).is_none_or(|last| last != value) {
            self.last = self.numbers.get(value).copied().unwrap_or(self.values.len());
        }
        if self.last == self.values.len() {
            meter.add(GROUP_BYTES + 2 * value.len())?;
            self.numbers.insert(value.to_owned(), self.last);
            self.values.push(value.to_owned());
            self.list.push(Group::default());
        }
        Ok(&mut self.list[self.last])
    }
}

impl Group {
    fn push(&mut self, range: Range<usize>) {
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.ranges.push(range),
        }
    }
}

impl Description {
    fn is_of(&self, metric: &str) -> bool {
        families_of(metric).any(|family| family.as_bytes() == self.family)
    }
}

impl Counts {
    fn check(&self, limits: &RequestLimits) -> Result<(), WriteError> {
        let check = |what, count, max| if count > max { Err(WriteError::TooMany { what, max }) } else { Ok(()) };
        check("series", self.series, limits.series_max)?;
        check("samples", self.samples, limits.samples_max)?;
        check("exemplars", self.exemplars, limits.exemplars_max)?;
        check("metadata", self.metadata, limits.series_max)
    }
}

struct Share<'a> {
    part: &'a GroupedPart,
    groups: &'a [usize],
}

impl Decode for Share<'_> {
    /// The shares of a long request are all decoded on one other thread.
    fn is_long(&self) -> bool {
        false
    }

    fn decode<'b>(
        &mut self,
        _: DecodeOptions<'_>,
        buffer: &'b mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<&'b [u8], WriteError> {
        let part = self.part;
        let groups = self.groups;
        let ranges = || groups.iter().flat_map(move |at| &part.groups.list[*at].ranges);
        rejections.tolerates_invalid_labels = part.rejections.tolerates_invalid_labels;

        buffer.clear();
        buffer.reserve(ranges().map(|range| range.end - range.start).sum());
        ranges().for_each(|range| buffer.extend_from_slice(&part.body[range.clone()]));
        Ok(buffer)
    }

    fn is_delta(&self) -> bool {
        self.part.is_delta
    }
}
