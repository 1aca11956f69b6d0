//! Runs Debian's Prometheus 2.42 as a second reference, for the features that it and current Prometheus define the same
//! way.
//!
//! Each data set gets its own process, which receives the samples by remote write.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, ChildStderr, Command, Stdio};

use anyhow::{Context, Result, ensure};
use pharos_model::LabelSet;
use pharos_model::number::parse_float;
use serde_json::Value;
use tempfile::TempDir;

use crate::case::Case;
use crate::compare::{Outcome, series};
use crate::data::Data;

/// The path is absolute because the comparison is written for the version that Debian installs there.
pub(crate) const BINARY: &str = "/usr/bin/prometheus";

/// A running Prometheus process, which is killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Prometheus {
    child: Child,
    address: String,
    /// The pipe is held open, because writing to a closed pipe would terminate the process.
    _log: BufReader<ChildStderr>,
    _dir: TempDir,
}

impl Prometheus {
    /// Starts a process on an empty directory and waits until it serves.
    pub(crate) fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let config = dir.path().join("prometheus.yml");
        std::fs::write(&config, "global: {}\n")?;
        let mut child = Command::new(BINARY)
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", dir.path().join("data").display()))
            .arg("--web.listen-address=127.0.0.1:0")
            .arg("--web.enable-remote-write-receiver")
            .stderr(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()?;
        let mut log = BufReader::new(child.stderr.take().context("no log")?);
        // The two messages come in either order.
        let mut address = String::new();
        let mut is_ready = false;
        while address.is_empty() || !is_ready {
            let mut line = String::new();
            ensure!(log.read_line(&mut line)? > 0, "prometheus ended before it was ready");
            if let Some((_, bound)) = line.trim_end().split_once("msg=\"Listening on\" address=") {
                address = bound.to_owned();
            }
            is_ready |= line.contains("Server is ready to receive web requests");
        }
        Ok(Self { child, address, _log: log, _dir: dir })
    }

    pub(crate) fn write(&self, data: &Data) -> Result<()> {
        let body = snap::raw::Encoder::new().compress_vec(&write_request(data))?;
        let headers = "Content-Encoding: snappy\r\nX-Prometheus-Remote-Write-Version: 0.1.0\r\n";
        let (status, text) = self.post("/api/v1/write", headers, &body)?;
        ensure!(status == 204, "remote write: {status} {text}");
        Ok(())
    }

    pub(crate) fn evaluate(&self, case: &Case) -> Result<Outcome> {
        self.ask(&case.text, case.start_ms, case.end_ms, case.step_ms)
    }

    /// Runs a range query, or without a step, an instant query.
    pub(crate) fn ask(&self, text: &str, start_ms: i64, end_ms: i64, step_ms: Option<i64>) -> Result<Outcome> {
        let secs = |ms: i64| format!("{:.3}", ms as f64 / 1000.0);
        let query = percent_encoded(text);
        let (path, body) = match step_ms {
            None => ("/api/v1/query", format!("query={query}&time={}", secs(start_ms))),
            Some(step_ms) => {
                let start = secs(start_ms);
                let end = secs(end_ms);
                let step = secs(step_ms);
                ("/api/v1/query_range", format!("query={query}&start={start}&end={end}&step={step}"))
            }
        };
        let headers = "Content-Type: application/x-www-form-urlencoded\r\n";
        let (_, text) = self.post(path, headers, body.as_bytes())?;
        outcome(&serde_json::from_str(&text).with_context(|| text.clone())?)
    }

    /// Sends a POST request. It uses HTTP/1.0, so that the response ends when the connection closes.
    fn post(&self, path: &str, headers: &str, body: &[u8]) -> Result<(u16, String)> {
        let mut stream = TcpStream::connect(&self.address)?;
        write!(stream, "POST {path} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n", body.len())?;
        stream.write_all(body)?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, text) = response.split_once("\r\n\r\n").context("no header")?;
        let status = head.split(' ').nth(1).context("no status")?.parse()?;
        Ok((status, text.to_owned()))
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // Errors are ignored, because the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Converts a response of the query API to an outcome.
fn outcome(response: &Value) -> Result<Outcome> {
    if let Some(error) = response["error"].as_str() {
        return Ok(Outcome::Error(vec![error.to_owned()]));
    }
    let result = &response["data"]["result"];
    if response["data"]["resultType"] == "scalar" {
        return Ok(series(vec![(LabelSet::empty(), vec![point(result)?])]));
    }
    let list = result.as_array().context("no result")?.iter().map(|one| {
        let metric = one["metric"].as_object().context("no metric")?;
        let labels =
            LabelSet::from_pairs(metric.iter().map(|(name, value)| (name, value.as_str().unwrap_or_default())));
        let points = match one["values"].as_array() {
            Some(values) => values.iter().map(point).collect::<Result<_>>()?,
            None => vec![point(&one["value"])?],
        };
        Ok((labels, points))
    });
    Ok(series(list.collect::<Result<_>>()?))
}

/// Parses a point of the form `[seconds, "value"]`.
fn point(pair: &Value) -> Result<(i64, f64)> {
    let secs = pair[0].as_f64().context("no time")?;
    let value = pair[1].as_str().and_then(parse_float).context("no value")?;
    Ok(((secs * 1000.0).round() as i64, value))
}

fn percent_encoded(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

/// Encodes `WriteRequest { timeseries = 1: { labels = 1: { name = 1, value = 2 }, samples = 2: { value = 1, timestamp =
/// 2 } } }`.
fn write_request(data: &Data) -> Vec<u8> {
    let mut request = Vec::new();
    for series in &data.series {
        let mut message = Vec::new();
        for label in &series.labels {
            let mut pair = Vec::new();
            push_bytes(&mut pair, 1, label.name.as_bytes());
            push_bytes(&mut pair, 2, label.value.as_bytes());
            push_bytes(&mut message, 1, &pair);
        }
        for sample in &series.samples {
            let mut encoded = vec![1 << 3 | 1];
            encoded.extend_from_slice(&sample.value.to_le_bytes());
            encoded.push(2 << 3);
            push_varint(&mut encoded, sample.ts as u64);
            push_bytes(&mut message, 2, &encoded);
        }
        push_bytes(&mut request, 1, &message);
    }
    request
}

fn push_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    out.push(field << 3 | 2);
    push_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn push_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}
