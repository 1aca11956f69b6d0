//! Borderless tables, and the formatting of values in them.

use comfy_table::{CellAlignment, Table, presets};
pub(crate) use pharos_model::time::rfc3339 as time;

/// Creates a borderless table with two spaces between columns.
pub(crate) fn plain(columns: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(columns.iter().copied());
    table.column_iter_mut().for_each(|column| {
        column.set_padding((0, 2));
    });
    table
}

/// Right-aligns the given columns.
pub(crate) fn right(table: &mut Table, columns: &[usize]) {
    for column in columns {
        if let Some(column) = table.column_mut(*column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
}

/// Renders the table without trailing spaces.
pub(crate) fn shown(table: &Table) -> String {
    table.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

/// Formats a size, using binary units from 10,000 bytes on.
pub(crate) fn bytes(bytes: u64) -> String {
    let mut rest = bytes as f64;
    if rest < 10_000.0 {
        return format!("{bytes} B");
    }
    let mut unit = "";
    for next in ["KiB", "MiB", "GiB", "TiB", "PiB"] {
        (rest, unit) = (rest / 1024.0, next);
        if rest < 1024.0 {
            break;
        }
    }
    format!("{rest:.1} {unit}")
}
