//! Figures of one run, and the tables they are printed as.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::{Table, presets};

use super::process::Kind;

/// One measurement, with a value for each server that took part. Smaller values are better.
#[derive(Clone, Debug)]
pub struct Figure {
    pub name: String,
    pub unit: &'static str,
    pub values: BTreeMap<Kind, f64>,
}

impl Figure {
    pub fn new(name: impl Into<String>, unit: &'static str) -> Self {
        Self { name: name.into(), unit, values: BTreeMap::new() }
    }

    /// Creates a figure that has a value only for Pharos.
    pub fn of_pharos(name: &str, unit: &'static str, value: f64) -> Self {
        Self { values: BTreeMap::from([(Kind::Pharos, value)]), ..Self::new(name, unit) }
    }

    /// Returns the value of Pharos divided by the peer's, or `None` if either is missing or the peer's is not positive.
    pub fn ratio(&self, peer: Kind) -> Option<f64> {
        let ours = self.values.get(&Kind::Pharos)?;
        let theirs = self.values.get(&peer)?;
        (*theirs > 0.0).then(|| ours / theirs)
    }
}

/// Prints the figures as a table, with the ratio of Pharos to each peer that has values.
pub fn print(title: &str, figures: &[Figure]) {
    println!("\n## {title}");
    let peers: BTreeSet<Kind> = figures.iter().flat_map(|figure| figure.values.keys().copied()).collect();
    let peers: Vec<Kind> = peers.into_iter().filter(|kind| *kind != Kind::Pharos).collect();
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    let names = peers.iter().map(|kind| kind.name().to_owned());
    let ratios = peers.iter().map(|kind| format!("/ {}", kind.name()));
    table.set_header(["figure", "unit", "pharos"].map(str::to_owned).into_iter().chain(names).chain(ratios));
    for figure in figures {
        let value = |kind: &Kind| figure.values.get(kind).map_or_else(|| "-".to_owned(), |value| number(*value));
        let ratio = |kind: &Kind| figure.ratio(*kind).map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.3}"));
        let row = [figure.name.clone(), figure.unit.to_owned(), value(&Kind::Pharos)];
        table.add_row(row.into_iter().chain(peers.iter().map(value)).chain(peers.iter().map(ratio)));
    }
    println!("{table}");
}

/// Returns the geometric mean of the ratios of Pharos to a peer.
pub fn geometric_mean(figures: &[Figure], peer: Kind) -> Option<f64> {
    let ratios: Vec<f64> =
        figures.iter().filter_map(|figure| figure.ratio(peer)).filter(|ratio| *ratio > 0.0).collect();
    (!ratios.is_empty()).then(|| (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp())
}

/// Formats a value with about three significant digits.
pub(super) fn number(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.4}"),
    }
}
