//! Writes `scrape_failure_log_file`, which has one JSON line for each failed scrape.

use std::path::Path;

use pharos_fs::ConfigFiles;
use pharos_model::time::rfc3339_millis;
use pharos_model::{TimestampMs, redact};
use tracing::warn;

#[derive(serde::Serialize)]
struct Line<'a> {
    time: String,
    level: &'static str,
    msg: &'a str,
    job_name: &'a str,
    target: &'a str,
}

/// A failed scrape to be logged.
pub(super) struct Failure<'a> {
    pub(super) at: TimestampMs,
    pub(super) error: &'a str,
    pub(super) job: &'a str,
    pub(super) target: &'a str,
}

/// Appends one line to the file. A write error is logged and otherwise ignored, so that scraping continues.
pub(super) fn write(fs: &dyn ConfigFiles, path: &str, failure: &Failure<'_>) {
    let line = Line {
        time: rfc3339_millis(failure.at),
        level: "ERROR",
        msg: &redact::urls_in(failure.error),
        job_name: failure.job,
        target: &redact::url(failure.target),
    };
    let mut text = serde_json::to_vec(&line).expect("strings can be written as JSON");
    text.push(b'\n');
    if let Err(error) = fs.append(Path::new(path), &text) {
        warn!(path, %error, "cannot write the scrape failure log");
    }
}

#[cfg(test)]
mod tests {
    use pharos_fs::InMemory;

    use super::*;

    #[test]
    fn a_failure_is_one_line_of_json() {
        let fs = InMemory::default();
        let failure = Failure { at: 0, error: "it \"broke\"", job: "j", target: "http://t" };
        write(&fs, "/log", &failure);
        write(&fs, "/log", &failure);
        let line = r#"{"time":"1970-01-01T00:00:00.000Z","level":"ERROR","msg":"it \"broke\"","job_name":"j","target":"http://t"}"#;
        assert_eq!(fs.read(Path::new("/log")).unwrap(), format!("{line}\n{line}\n").into_bytes());
    }
}
