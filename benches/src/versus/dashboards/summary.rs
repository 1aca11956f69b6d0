//! The tables of the dashboards benchmark, which have a column for each system.

use comfy_table::{Table, presets};

use crate::versus::report::number;

/// A name, and a value for each system.
type Row = (String, Vec<f64>);

pub(super) struct Summary {
    /// The name of each system, and whether it is a peer.
    systems: Vec<(String, bool)>,
    figures: Vec<Row>,
    details: Vec<Row>,
}

impl Summary {
    pub(super) fn new(systems: Vec<(String, bool)>) -> Self {
        Self { systems, figures: Vec::new(), details: Vec::new() }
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
        println!("\n## {title}: in brackets, the ratio to each peer\n{}", self.table(&self.figures));
    }

    fn table(&self, rows: &[Row]) -> Table {
        let mut table = Table::new();
        table.load_preset(presets::ASCII_MARKDOWN);
        table.set_header(std::iter::once("").chain(self.systems.iter().map(|(name, _)| name.as_str())));
        for (name, values) in rows {
            let of_systems = || self.systems.iter().zip(values).map(|((_, is_peer), value)| (*is_peer, *value));
            let cell = |(is_peer, value): (bool, f64)| {
                let peers =
                    of_systems().filter(|(other_is_peer, of_peer)| *other_is_peer && !is_peer && *of_peer > 0.0);
                let ratios: Vec<String> = peers.map(|(_, peer)| format!("{:.2}", value / peer)).collect();
                if ratios.is_empty() { number(value) } else { format!("{} ({})", number(value), ratios.join(", ")) }
            };
            table.add_row(std::iter::once(name.clone()).chain(of_systems().map(cell)));
        }
        table
    }
}
