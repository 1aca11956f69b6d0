//! Accounts for every series of a block: it is stored, a duplicate, excluded or refused.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use pharos_model::LabelSet;
use pharos_model::causes::with_causes;
use pharos_tsdb_block::{BlockError, Reason, SeriesRef};
use serde::Serialize;

use crate::spans::Spans;

/// What has become of a series. If its block is in several slices, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    /// It has no sample in the times that are taken from its block.
    Excluded,
    /// Other blocks, other replicas or the cluster's own samples have its times.
    Duplicate,
    Stored,
    Refused,
}

/// A series that is not stored, or only in part.
#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub series: String,
    pub flaw: Flaw,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Flaw {
    #[error("it is damaged: {0}")]
    Damaged(String),
    #[error("its downsampled native histograms are left out, because it has floats too")]
    HistogramsBesideFloats,
    #[error("its native histograms are left out {0}, because Thanos has not kept their values after a counter reset")]
    HistogramsAfterReset(Spans),
    #[error("it would become one series with {0}: import its blocks into another tenant")]
    Collision(String),
    #[error(
        "an import of other blocks has stored a series with its labels and other samples at {0}: import these blocks into another tenant, or delete that series"
    )]
    OtherImport(String),
    #[error(
        "its label {0} may name a replica, or tell series apart: list the values that name replicas, as in --replica-label='{0}=~a|b'"
    )]
    UnclearLabel(String),
    #[error("a hole is left {0}, because a counter would fall or jump in a switch to this replica")]
    Hole(Spans),
    #[error("an earlier release has imported it with other labels, or from other replicas: delete that first")]
    EarlierImport,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    pub stored: u64,
    pub duplicate: u64,
    pub excluded: u64,
    pub refused: u64,
}

#[derive(Debug, Default)]
pub(super) struct Account {
    fates: BTreeMap<SeriesRef, Fate>,
    /// The messages of index entries that cannot be read, and so have no reference.
    unreadable: HashSet<String>,
    /// The number of refused series and the first of them, by the kind of their flaw.
    flaws: BTreeMap<&'static str, (u64, Refusal)>,
    /// The refusals that have not been printed yet.
    pub news: Vec<Refusal>,
    /// The guessed types of the stored series of a downsampled block.
    pub counters: u64,
    pub gauges: u64,
    pub valueless_windows: usize,
}

impl Account {
    /// Returns whether the fate of the series has changed.
    pub(super) fn record(&mut self, series: SeriesRef, fate: Fate) -> bool {
        let is_greater = self.fates.get(&series).is_none_or(|known| *known < fate);
        if is_greater {
            self.fates.insert(series, fate);
        }
        is_greater
    }

    pub(super) fn refuse(&mut self, series: SeriesRef, labels: &LabelSet, flaw: Flaw) {
        let is_first = self.record(series, Fate::Refused);
        self.add(Refusal { series: labels.to_string(), flaw }, is_first);
    }

    /// Refuses an entry of the index.
    pub(super) fn refuse_unreadable(&mut self, error: &BlockError) {
        if !self.unreadable.insert(with_causes(error)) {
            return;
        }
        let (series, reason) = match &error.reason {
            Reason::Series { labels, source } => (labels.clone(), with_causes(&**source)),
            other => (format!("the series in {error}"), with_causes(other)),
        };
        self.add(Refusal { series, flaw: Flaw::Damaged(reason) }, true);
    }

    pub(super) fn counts(&self) -> Counts {
        let count = |fate: Fate| self.fates.values().filter(|known| **known == fate).count() as u64;
        Counts {
            stored: count(Fate::Stored),
            duplicate: count(Fate::Duplicate),
            excluded: count(Fate::Excluded),
            refused: count(Fate::Refused) + self.unreadable.len() as u64,
        }
    }

    /// Describes the refused series, if there are any.
    pub(super) fn fault(&self) -> Option<String> {
        let kinds = self.flaws.iter().map(|(kind, (count, first))| format!("{count} {kind}, such as {first}"));
        (!self.flaws.is_empty()).then(|| format!("not imported: {}", Vec::from_iter(kinds).join("; ")))
    }

    /// Describes what is special about a downsampled block.
    pub(super) fn remark(&self) -> Option<String> {
        let Self { counters, gauges, .. } = self;
        let valueless = match self.valueless_windows {
            0 => String::new(),
            count => format!("; {count} windows are skipped because the block has no values for them"),
        };
        (counters + gauges > 0)
            .then(|| format!("{counters} series are taken to be counters, and {gauges} to be gauges{valueless}"))
    }

    fn add(&mut self, refusal: Refusal, is_first: bool) {
        if is_first {
            self.flaws.entry(refusal.flaw.kind()).or_insert_with(|| (0, refusal.clone())).0 += 1;
        }
        self.news.push(refusal);
    }
}

impl Flaw {
    fn kind(&self) -> &'static str {
        match self {
            Self::Damaged(_) => "damaged series",
            Self::HistogramsBesideFloats => "series of downsampled native histograms",
            Self::HistogramsAfterReset(_) => "series of downsampled native histograms with resets",
            Self::Collision(_) | Self::OtherImport(_) => "series with the labels of another",
            Self::UnclearLabel(_) => "series with an unclear replica label",
            Self::Hole(_) => "series whose replicas disagree",
            Self::EarlierImport => "series that must be deleted first",
        }
    }
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.stored += other.stored;
        self.duplicate += other.duplicate;
        self.excluded += other.excluded;
        self.refused += other.refused;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stored, duplicate, excluded, refused } = self;
        write!(f, "series: {stored} stored, {duplicate} duplicate, {excluded} excluded, {refused} refused")
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.series, self.flaw)
    }
}
