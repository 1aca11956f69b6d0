//! The tables of the dashboards benchmark, which have a column for each system.

use comfy_table::{Table, presets};

use super::system::System;
use crate::versus::process::Kind;
use crate::versus::report::number;

/// A name, and a value for each system.
type Row = (String, Vec<f64>);

/// What the figures of Pharos are divided by.
#[derive(Clone, Copy)]
pub(super) enum Reference {
    EachPeer,
    /// The peer with the smallest figure in each row.
    BestPeer,
}

impl Reference {
    fn name(self) -> &'static str {
        match self {
            Self::EachPeer => "each peer",
            Self::BestPeer => "the better peer",
        }
    }

    /// Returns the ratios of `value` to those of the `peers` that have a figure.
    fn ratios(self, value: f64, peers: impl Iterator<Item = f64>) -> Vec<f64> {
        let ratios = peers.filter(|peer| *peer > 0.0).map(|peer| value / peer);
        match self {
            Self::EachPeer => ratios.collect(),
            Self::BestPeer => ratios.reduce(f64::max).into_iter().collect(),
        }
    }
}

pub(super) struct Summary {
    /// The name of each system, and whether it is a peer.
    systems: Vec<(String, bool)>,
    reference: Reference,
    figures: Vec<Row>,
    details: Vec<Row>,
}

impl Summary {
    pub(super) fn new(systems: &[System], reference: Reference) -> Self {
        let systems = systems.iter().map(|system| (system.name.clone(), system.kind() != Kind::Pharos)).collect();
        Self { systems, reference, figures: Vec::new(), details: Vec::new() }
    }

    pub(super) fn add(&mut self, name: &str, values: Vec<f64>) {
        self.figures.push((name.to_owned(), values));
    }

    /// Adds the CPU milliseconds of one query.
    pub(super) fn add_detail(&mut self, query: &str, values: Vec<f64>) {
        self.details.push((query.to_owned(), values));
    }

    pub(super) fn print(&self, title: &str) {
        println!("\n## {title}: CPU-ms of each query\n{}", self.table(&self.details));
        println!("\n## {title}: in brackets, the ratio to {}\n{}", self.reference.name(), self.table(&self.figures));
    }

    fn table(&self, rows: &[Row]) -> Table {
        let mut table = Table::new();
        table.load_style(presets::ASCII_MARKDOWN);
        table.set_header(std::iter::once("").chain(self.systems.iter().map(|(name, _)| name.as_str())));
        for (name, values) in rows {
            let of_systems = || self.systems.iter().zip(values).map(|((_, is_peer), value)| (*is_peer, *value));
            let cell = |(is_peer, value): (bool, f64)| {
                let peers = of_systems().filter(|(other_is_peer, _)| *other_is_peer && !is_peer).map(|(_, peer)| peer);
                let ratios: Vec<String> =
                    self.reference.ratios(value, peers).iter().map(|ratio| format!("{ratio:.2}")).collect();
                if ratios.is_empty() { number(value) } else { format!("{} ({})", number(value), ratios.join(", ")) }
            };
            table.add_row(std::iter::once(name.clone()).chain(of_systems().map(cell)));
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_peer_is_the_one_with_the_smallest_figure() {
        let ratios = |reference: Reference| reference.ratios(1.0, [4.0, 0.0, 2.0].into_iter());
        assert_eq!(ratios(Reference::EachPeer), [0.25, 0.5]);
        assert_eq!(ratios(Reference::BestPeer), [0.5]);
    }
}
