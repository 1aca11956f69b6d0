//! Prints all series of a test, for `--debug`.

use pharos_model::labels::quote;
use pharos_model::number::format_f;
use pharos_query::{Series, Value};
use pharos_rules::unit_test::Test;
use pharos_template::go_duration;

use super::super::eprint_line;
use super::store::MemoryStore;

pub(super) async fn print_all(store: &MemoryStore, test: &Test) {
    // Round the range up to whole seconds.
    let length_ms = (test.length_ms() / 1000 + 1) * 1000;
    let length = go_duration(length_ms * 1_000_000);
    let expression = format!("{{__name__=~\".+\"}}[{length}]");
    match store.value(&expression, test.start + length_ms).await {
        Ok(Value::Matrix(all)) => {
            eprint_line(format_args!("DEBUG: Dump of all data (input_series and rules) at {length}:"));
            eprint_line(all.iter().map(shown).collect::<Vec<_>>().join("\n"));
        }
        Ok(other) => eprint_line(format_args!("DEBUG: Got unexpected type {other:?}")),
        Err(error) => eprint_line(format_args!("DEBUG: Failed query exec, expr: {}, err: {error}", quote(&expression))),
    }
}

fn shown(series: &Series) -> String {
    let floats = series.samples.iter().map(|sample| (sample.ts, format_f(sample.value)));
    let histograms = series.histograms.iter().map(|sample| (sample.ts, sample.histogram.to_string()));
    let samples = floats.chain(histograms).map(|(ts, value)| format!("{value} @[{ts}]"));
    format!("{} =>\n{}", series.labels, samples.collect::<Vec<_>>().join("\n"))
}
