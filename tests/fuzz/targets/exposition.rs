//! Fuzzes the exposition parsers. Any body in any format either parses to its end or fails with a position, and so do
//! the labels of every sample and exemplar. The first byte selects the format: `o` for OpenMetrics, `n` for OpenMetrics
//! 2.0, `p` for protobuf, and anything else for Prometheus text. Upper case also enables native histograms.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pharos_config::label_limits::LabelLimits;
use pharos_ingest::exposition::{Event, Format, HistogramConversion, Parser};

fuzz_target!(|input: &[u8]| {
    let Some((choice, body)) = input.split_first() else { return };
    let format = match choice.to_ascii_lowercase() {
        b'o' => Format::OpenMetrics,
        b'n' => Format::OpenMetrics2,
        b'p' => Format::Protobuf,
        _ => Format::Text,
    };
    let native = choice.is_ascii_uppercase();
    let forms = HistogramConversion { native, classic_as_native: native, always_classic: native };
    let mut parser = Parser::with_histograms(body, format, forms);
    while let Ok(Some(event)) = parser.next() {
        if let Event::Sample(sample) = event {
            let labels = sample.labels(&LabelLimits::CEILING);
            assert!(labels.is_err() || !sample.series.is_empty(), "a series needs a text to be known by");
            for exemplar in &sample.exemplars {
                let _ = exemplar.labels();
            }
        } else if let Event::Histogram(histogram) = event {
            assert_eq!(histogram.histogram.validate(), Ok(()));
            for exemplar in &histogram.sample.exemplars {
                let _ = exemplar.labels();
            }
        }
    }
});
