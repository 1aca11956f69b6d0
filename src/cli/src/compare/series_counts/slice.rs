//! Packs metrics and windows into queries of bounded cost.

use pharos_model::labels::{METRIC_NAME, quote};

use crate::compare::windows::Windows;

/// The number of metrics in one selector.
pub(super) const NAMES_MAX: usize = 100;
/// The number of windows for which one query may read `--max-series` series. Fewer series allow more windows.
const WINDOWS_AT_SERIES_MAX: usize = 24;
/// The characters that have a meaning in a regular expression.
const SPECIAL: &str = r"\.+*?()|[]{}^$";

/// What one query reads.
#[derive(Debug)]
pub(super) struct Slice {
    pub names: Vec<String>,
    pub windows: Windows,
}

impl Slice {
    /// `metrics` has the name of each metric and its number of series. The slices of a metric are in the order of time.
    pub(super) fn pack(
        metrics: impl Iterator<Item = (String, usize)>,
        windows: Windows,
        names_max: usize,
        series_max: usize,
    ) -> Vec<Self> {
        let budget = series_max * WINDOWS_AT_SERIES_MAX;
        let batch_series_max = (budget / windows.count()).min(series_max);

        let mut batches: Vec<(Vec<String>, usize)> = Vec::new();
        for (name, size) in metrics {
            match batches.last_mut() {
                Some((names, sum)) if names.len() < names_max && *sum + size <= batch_series_max => {
                    names.push(name);
                    *sum += size;
                }
                _ => batches.push((vec![name], size)),
            }
        }

        let slices = batches.into_iter().flat_map(|(names, sum)| {
            windows.runs(budget / sum.max(1)).into_iter().map(move |windows| Self { names: names.clone(), windows })
        });
        slices.collect()
    }

    /// Returns nothing for one metric in one window.
    pub(super) fn halves(&self) -> Vec<Self> {
        let count = self.windows.count();
        if self.names.len() > 1 {
            let halves = self.names.chunks(self.names.len().div_ceil(2));
            halves.map(|names| Self { names: names.to_vec(), windows: self.windows }).collect()
        } else if count > 1 {
            let halves = self.windows.runs(count.div_ceil(2));
            halves.into_iter().map(|windows| Self { names: self.names.clone(), windows }).collect()
        } else {
            Vec::new()
        }
    }
}

pub(in crate::compare) fn selector(names: &[String]) -> String {
    if let [name] = names {
        return format!("{{{METRIC_NAME}={}}}", quote(name));
    }
    let escaped = |name: &String| -> String {
        name.chars().flat_map(|char| SPECIAL.contains(char).then_some('\\').into_iter().chain([char])).collect()
    };
    format!("{{{METRIC_NAME}=~{}}}", quote(&Vec::from_iter(names.iter().map(escaped)).join("|")))
}

#[cfg(test)]
mod tests {
    use pharos_model::BlockSpan;

    use super::*;

    #[test]
    fn slices_cover_each_metric_within_the_budget() {
        let windows = Windows::cut(BlockSpan::new(0, 960), 10, 96)[0];
        let sizes = [1, 20, 10, 100, 700, 5000, 3];
        let slices = Slice::pack(sizes.iter().map(|size| (size.to_string(), *size)), windows, NAMES_MAX, 100);
        for slice in &slices {
            let series: usize = slice.names.iter().map(|name| name.parse::<usize>().unwrap()).sum();
            let count = slice.windows.count();
            assert!(series * count <= 100 * WINDOWS_AT_SERIES_MAX || (count, slice.names.len()) == (1, 1), "{slice:?}");
        }
        for size in sizes {
            let own = slices.iter().filter(|slice| slice.names.contains(&size.to_string()));
            assert!(own.flat_map(|slice| slice.windows.end_times()).eq(windows.end_times()), "{size}");
        }
    }
}
