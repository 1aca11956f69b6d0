//! Reads the blocks of a slice family by family, and selects what is sent of each block.
//!
//! It keeps a reference to each series of the slice, and the samples of one family.

use std::collections::BTreeMap;

use pharos_model::{BlockSpan, LabelSet};
use pharos_tsdb_block::{BlockError, SeriesRef, crc32c};

use super::account::{Account, Fate, Flaw};
use super::basis::Basis;
use super::family::{self, Candidate, Context};
use super::ledger::{Deletions, Ledger, Tails};
use super::naming::{external_of_earlier_releases, family_hash};
use super::other_imports::Probes;
use super::own_samples::OwnTimes;
use super::parts::Selected;
use super::reading::{BlockReader, Content, OpenBlock};
use super::replica_labels::Role;
use crate::spans::Spans;

/// What is sent of one block. A part has each label set once, so series that get the same labels are in separate layers.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// By the replica labels of the series, and a number for those that are equal even in them.
    pub layers: BTreeMap<(LabelSet, usize), Vec<Selected>>,
    /// A digest of all that is read and not sent, or 0 if there is nothing.
    pub omissions: u32,
    /// Whether downsampled native histograms are sent. Releases up to 0.2.0 skipped those, but recorded their progress.
    pub has_histogram_windows: bool,
    /// A digest of the damaged series.
    damage: u32,
    pub basis: Basis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    family: u64,
    block: usize,
    series: SeriesRef,
}

/// Returns the selection for each of the `blocks`, which must not be empty. `accounts` are those of the whole plan.
pub(super) fn survey(
    span: BlockSpan,
    blocks: &[OpenBlock<'_>],
    raw_retained: &Spans,
    probes: &Probes,
    own_times: &OwnTimes,
    accounts: &mut [Account],
    ledger: &mut Ledger,
) -> Result<Vec<Selection>, BlockError> {
    let empty = |block: &OpenBlock<'_>| Selection { basis: block.basis.clone(), ..Selection::default() };
    let mut selections = Vec::from_iter(blocks.iter().map(empty));
    let mut entries = Vec::new();
    for (at, (block, selection)) in blocks.iter().zip(&mut selections).enumerate() {
        list(at, block, selection, &mut accounts[block.at], &mut entries);
        ledger.note_labels(&block.naming);
        // An entry of the index that cannot be read has no labels, so any replica may stand in for it.
        let has_replicas = block.naming.values().any(|(_, _, role)| role.names_replica());
        if has_replicas || blocks.iter().any(|other| other.rank > block.rank) {
            selection.basis.add(selection.damage);
        }
    }
    entries.sort_unstable();
    // In the order of the files, most reads hit their buffers.
    let mut families = Vec::from_iter(entries.chunk_by(|a, b| a.family == b.family));
    families.sort_unstable_by_key(|family| (family[0].block, family[0].series));

    let source = &blocks[0].planned.labels;
    let tails = ledger.tails.as_mut().and_then(|tails| tails.remove(source)).unwrap_or_default();
    let claims = ledger.claims.as_mut().map(|claims| {
        let number = claims.begin_slice(source, span.start_ms);
        (claims, number)
    });
    let mut context = Context { blocks, raw_retained, probes, own_times, tails: &tails, claims };
    let mut readers = blocks.iter().map(BlockReader::new).collect::<Result<Vec<_>, _>>()?;
    let mut next_tails = Tails::new();
    for family in families {
        let read = |entry: &Entry| candidate(entry, &mut readers[entry.block]);
        let mut candidates = family.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        family::decide(&mut candidates, &mut context, &mut next_tails);
        if ledger.tails.is_none() {
            next_tails.clear();
        }

        for same in candidates.chunk_by(|a, b| a.labels == b.labels) {
            same.iter().for_each(|it| it.add_to_basis(same, blocks, &mut selections[it.block].basis));
        }
        // This is no part of the basis, because it does not change which replica supplies a time.
        for candidate in &mut candidates {
            let block = &blocks[candidate.block];
            ledger.has_yielded_to_cluster |= candidate.yield_to_cluster(own_times, block);
        }
        for same in candidates.chunk_by(|a, b| a.labels == b.labels && a.block == b.block) {
            let block = &blocks[same[0].block];
            for (at, candidate) in same.iter().enumerate() {
                let copies = same[..at].iter().filter(|other| other.replica == candidate.replica).count();
                let fate = candidate.fate(block);
                selections[candidate.block].add(candidate, copies, fate);
                account_for(candidate, block, fate, &mut accounts[block.at], &mut ledger.deletions);
            }
        }
    }

    if let Some(tails) = &mut ledger.tails {
        tails.insert(source.clone(), next_tails);
    }
    complete_bases(blocks, &mut selections);
    Ok(selections)
}

/// Adds the labels that the series of each block lose, and the damage of preferred replicas that it makes up for.
fn complete_bases(blocks: &[OpenBlock<'_>], selections: &mut [Selection]) {
    let damages = Vec::from_iter(selections.iter().map(|selection| selection.damage));
    for (block, Selection { basis, .. }) in blocks.iter().zip(selections) {
        let removed = block.naming.values().filter(|(_, _, role)| role.names_replica());
        let labels = removed.map(|(name, value, _)| crc32c(format!("{name}={value}").as_bytes()));
        let preferred = blocks.iter().zip(&damages).filter(|(other, _)| other.rank < block.rank);
        labels.chain(preferred.map(|(_, damage)| *damage)).for_each(|digest| basis.add(digest));
    }
}

/// Adds the series of a block that have chunks in the slice to `entries`.
fn list(at: usize, block: &OpenBlock<'_>, selection: &mut Selection, account: &mut Account, entries: &mut Vec<Entry>) {
    for found in block.files.index.series() {
        let (position, series) = match found {
            Ok(found) => found,
            Err(error) => {
                account.refuse_unreadable(&error);
                let digest = crc32c(&error.offset.unwrap_or_default().to_le_bytes());
                selection.omissions = selection.omissions.wrapping_add(digest);
                selection.damage = selection.damage.wrapping_add(digest);
                continue;
            }
        };

        if series.chunks.iter().any(|chunk| block.reads(chunk)) {
            entries.push(Entry {
                family: family_hash(&block.naming.labels(&series.labels)),
                block: at,
                series: position,
            });
        } else {
            account.record(position, Fate::Excluded);
        }
    }
}

fn candidate(entry: &Entry, reader: &mut BlockReader<'_>) -> Result<Candidate, BlockError> {
    let series = reader.series(entry.series)?;
    let labels = reader.block.naming.labels(&series.labels);
    let (content, flaw) = match reader.content(entry.series, &series.chunks, &labels) {
        Ok(mut content) => {
            let flaw = content.omission.take();
            (content, flaw)
        }
        Err(flaw) => (Content::default(), Some(flaw)),
    };
    let replica = reader.block.naming.with_role(&series.labels, Role::names_replica);
    let Entry { block, series: position, .. } = *entry;
    Ok(Candidate {
        block,
        series: position,
        own: series.labels,
        labels,
        replica,
        content,
        flaw,
        kept: Spans::default(),
    })
}

impl Selection {
    fn add(&mut self, candidate: &Candidate, copies: usize, fate: Fate) {
        let is_whole = candidate.is_whole();
        if fate == Fate::Stored {
            let kept = (!is_whole).then(|| Box::new(candidate.kept.clone()));
            let layer = self.layers.entry((candidate.replica.clone(), copies)).or_default();
            layer.push(Selected { series: candidate.series, kept });
            self.has_histogram_windows |= candidate.content.has_histogram_windows;
        }

        if !is_whole || candidate.flaw.is_some() {
            let bounds = candidate.kept.iter().flat_map(|span| [span.start_ms, span.end_ms]);
            let numbers = bounds.chain([candidate.series.0 as i64]);
            let digest = crc32c(&Vec::from_iter(numbers.flat_map(i64::to_le_bytes)));
            self.omissions = self.omissions.wrapping_add(digest);
        }
        if matches!(candidate.flaw, Some(Flaw::Damaged(_))) {
            self.damage = self.damage.wrapping_add(crc32c(&candidate.series.0.to_le_bytes()));
        }
    }
}

fn account_for(
    candidate: &Candidate,
    block: &OpenBlock<'_>,
    fate: Fate,
    account: &mut Account,
    deletions: &mut Deletions,
) {
    let has_changed = account.record(candidate.series, fate);
    if fate == Fate::Stored && !block.planned.is_raw() {
        let count = if candidate.content.is_taken_for_counter { &mut account.counters } else { &mut account.gauges };
        *count += u64::from(has_changed);
        account.valueless_windows += candidate.content.valueless_windows;
    }

    let Some(flaw) = &candidate.flaw else { return };
    if matches!(flaw, Flaw::EarlierImport) {
        deletions.add(
            &external_of_earlier_releases(&block.planned.labels),
            candidate.own.metric_name(),
            &block.earlier,
        );
    }
    account.refuse(candidate.series, &candidate.own, flaw.clone());
}
