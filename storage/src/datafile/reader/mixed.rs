//! Reads rows whose samples are spread over more than one value column.

use bytes::Bytes;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::histogram::wire;

use super::super::page::values::Values;
use super::decoded::{List, RowPage};
use super::{RowReader, WantedSamples};
use crate::decimal::join;
use crate::read::histograms::HistogramRun;

/// A sequential cursor over one series' values in a Parquet list column, which has one element per sample. It is empty
/// if the series has no values in that column.
pub(super) struct ListCursor<'a, V> {
    list: List<'a, V>,
    left: std::slice::Iter<'a, V>,
}

impl<'a, V> ListCursor<'a, V> {
    pub(super) fn new(list: List<'a, V>) -> Self {
        Self { left: list.values.iter(), list }
    }

    /// Returns the element at `position`, or `None` if it is null or absent.
    pub(super) fn at(&mut self, position: usize) -> Option<&'a V> {
        if self.list.has(position) { self.left.next() } else { None }
    }

    fn is_at_end(&self) -> bool {
        self.left.as_slice().is_empty()
    }

    /// Checks that the list has one element per sample. A list without values is exempt, because a null list has a
    /// single element.
    pub(super) fn check_len(&self, kept: &WantedSamples) -> Result<(), String> {
        if self.list.values.is_empty() { Ok(()) } else { kept.check(self.list.len()) }
    }
}

impl<'a, V: 'a> ListCursor<'a, V> {
    /// Returns a cursor over a row of `page`, or an empty cursor if there is no page.
    fn of(page: Option<&'a mut RowPage<impl Values<Value = V>>>, row: u32) -> Result<Self, String> {
        page.map_or_else(|| Ok(List::none()), |page| page.row(row)).map(Self::new)
    }
}

impl RowReader {
    pub(super) fn read_mixed(
        &mut self,
        row: u32,
        ts: &[i64],
        kept: &WantedSamples,
        run: HistogramRun<'_>,
    ) -> Result<(), String> {
        let layout = self.file.index().row_layout(row);
        if layout.scale.is_some() {
            self.mantissa_page(row)?;
        }
        if layout.doubles {
            self.double_page(row)?;
        }
        if layout.histograms {
            self.histogram_page(row)?;
        }

        let scale = layout.scale.unwrap_or_default();
        let mut mantissas = ListCursor::of(self.mantissas.as_mut().filter(|_| layout.scale.is_some()), row)?;
        let mut doubles = ListCursor::of(self.doubles.as_mut().filter(|_| layout.doubles), row)?;
        let mut histograms = ListCursor::of(self.histograms.as_mut().filter(|_| layout.histograms), row)?;
        mantissas.check_len(kept)?;
        doubles.check_len(kept)?;
        histograms.check_len(kept)?;

        let mut chain = HistogramChain { run, before: None };
        for (position, &ts) in ts.iter().enumerate() {
            if let Some(bytes) = histograms.at(position) {
                chain.push(ts, bytes, histograms.is_at_end())?;
                continue;
            }

            let mantissa = mantissas.at(position).map(|mantissa| join(*mantissa, scale));
            let value = doubles.at(position).copied().or(mantissa);
            let value = value.ok_or_else(|| format!("row {row} has fewer values than samples"))?;
            if kept.kept.contains(&position) {
                chain.run.out.ts.push(ts);
                chain.run.out.values.push(value);
            }
        }
        Ok(())
    }

    /// Divides one number for each wanted sample into those of the floats and those of the histograms.
    pub(super) fn by_type(
        &mut self,
        row: u32,
        kept: &WantedSamples,
        numbers: Vec<i64>,
    ) -> Result<(Vec<i64>, Vec<i64>), String> {
        if !self.file.index().row_layout(row).histograms {
            return Ok((numbers, Vec::new()));
        }

        let list = self.histogram_page(row)?.row(row)?;
        let of = |wanted: bool| -> Vec<_> {
            let samples = numbers.iter().zip(kept.kept.clone());
            samples.filter(|(_, position)| list.has(*position) == wanted).map(|(number, _)| *number).collect()
        };
        Ok((of(false), of(true)))
    }
}

/// A decoder for the histograms of a row, each of which is encoded relative to the previous one.
struct HistogramChain<'a> {
    run: HistogramRun<'a>,
    before: Option<PackedHistogram>,
}

impl HistogramChain<'_> {
    fn push(&mut self, ts: i64, bytes: &Bytes, is_last: bool) -> Result<(), String> {
        let (histogram, rest) = wire::take(bytes, self.before.as_ref()).map_err(|error| error.to_string())?;
        if !rest.is_empty() {
            return Err("bytes after a histogram".to_owned());
        }
        self.run.push(ts, &histogram, self.before.as_ref(), is_last);
        self.before = Some(histogram);
        Ok(())
    }
}
