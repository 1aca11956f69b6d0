//! A receiver of notifications on loopback.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use serde_json::Value;

use crate::harness::{POLL, TIMEOUT};

/// A webhook that records its notifications as `STATUS NAME+NAME`.
pub struct Webhook {
    pub address: String,
    pub notes: Arc<Mutex<Vec<String>>>,
}

impl Webhook {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let notes = Arc::new(Mutex::new(Vec::new()));
        let noted = notes.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let Some(body) = stream.ok().and_then(serve_notification) else { continue };
                let names = body["alerts"].as_array().into_iter().flatten().map(|alert| &alert["labels"]["alertname"]);
                let names: Vec<_> = names.filter_map(Value::as_str).collect();
                noted.lock().unwrap().push(format!("{} {}", body["status"].as_str().unwrap(), names.join("+")));
            }
        });
        Self { address, notes }
    }

    pub fn count(&self, note: &str) -> usize {
        self.notes.lock().unwrap().iter().filter(|noted| *noted == note).count()
    }

    /// Waits for a notification. On timeout, fails with the notifications that were received.
    pub fn wait_for(&self, note: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while self.count(note) == 0 {
            assert!(Instant::now() < deadline, "no {note:?} among {:?}", self.notes.lock().unwrap());
            std::thread::sleep(POLL);
        }
    }
}

fn serve_notification(stream: TcpStream) -> Option<Value> {
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().ok()?;
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    reader.into_inner().write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").ok()?;
    serde_json::from_slice(&body).ok()
}
