//! The test harness, which starts the binary on a free port, sends it requests and kills it.

use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub use pharos_test_server::free_port;
use serde_json::Value;
use tempfile::TempDir;

/// The longest wait for any expected event. It is generous, because test machines are slow and shared.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which an expected condition is polled.
pub const POLL: Duration = Duration::from_millis(20);
/// A configuration that scrapes nothing.
pub const NO_SCRAPES: &str = "global: {}\n";

/// A running node with its own directory.
pub struct Node {
    /// The binary that the next start runs.
    pub program: PathBuf,
    pub folder: PathBuf,
    pub address: String,
    child: Child,
    log: Log,
    launcher: &'static [&'static str],
    /// The flags of the next start.
    pub arguments: Vec<String>,
    _own: Option<TempDir>,
}

impl Node {
    /// Starts a node in a new directory.
    pub fn start(config: &str, arguments: &[&str]) -> Self {
        let own = tempfile::tempdir().unwrap();
        let mut node = Self::start_in(own.path(), config, arguments);
        node._own = Some(own);
        node
    }

    /// Starts a node in the given directory, which may hold another node's data.
    pub fn start_in(folder: &Path, config: &str, arguments: &[&str]) -> Self {
        let node = Self::launch_in(folder, config, arguments);
        node.wait_ready("");
        node
    }

    /// Starts a node in a new directory. `arguments` must make it serve all routes below `prefix`.
    pub fn start_below(prefix: &str, arguments: &[&str]) -> Self {
        let own = tempfile::tempdir().unwrap();
        let mut node = Self::launch_in(own.path(), NO_SCRAPES, arguments);
        node._own = Some(own);
        node.wait_ready(prefix);
        node
    }

    /// Starts a node in the given directory through the wrapper command `launcher`.
    pub fn start_by(launcher: &'static [&'static str], folder: &Path, config: &str, arguments: &[&str]) -> Self {
        let node = Self::launch_by(launcher, Path::new(BINARY), folder, config, arguments);
        node.wait_ready("");
        node
    }

    /// Starts a node and waits only until it listens, not until it is ready.
    pub fn launch_in(folder: &Path, config: &str, arguments: &[&str]) -> Self {
        Self::launch_by(&[], Path::new(BINARY), folder, config, arguments)
    }

    /// Starts a node like `launch_in`, but from a binary other than the one under test.
    pub fn launch_program(program: &Path, folder: &Path, config: &str, arguments: &[&str]) -> Self {
        Self::launch_by(&[], program, folder, config, arguments)
    }

    /// Starts `program` through the wrapper command `launcher`, and waits only until it listens.
    pub fn launch_by(
        launcher: &'static [&'static str],
        program: &Path,
        folder: &Path,
        config: &str,
        arguments: &[&str],
    ) -> Self {
        std::fs::write(folder.join("config.yml"), config).unwrap();
        let arguments: Vec<String> = arguments.iter().map(|&argument| argument.to_owned()).collect();
        let (child, address, log) = spawn(launcher, program, folder, "127.0.0.1:0", &arguments);
        let program = program.to_owned();
        let folder = folder.to_owned();
        Self { program, folder, address, child, log, launcher, arguments, _own: None }
    }

    fn wait_ready(&self, prefix: &str) {
        eventually("the node is ready", || self.get(&format!("{prefix}/-/ready")).0 == 200);
    }

    /// Replaces the configuration and reloads it. The node needs `--web.enable-lifecycle`.
    pub fn reconfigure(&self, config: &str) {
        std::fs::write(self.folder.join("config.yml"), config).unwrap();
        assert_eq!(self.post("/-/reload", &[], b""), (200, String::new()));
    }

    /// Returns the location to which a GET request is redirected.
    pub fn redirect(&self, path: &str) -> String {
        let (head, _) = exchange(&format!("GET {path} HTTP/1.1"), &self.address, &[], b"").unwrap();
        let location = head.lines().find_map(|line| line.strip_prefix("location: "));
        location.unwrap_or_else(|| panic!("{path} sends nowhere: {head}")).to_owned()
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Restarts the node on the same address after [`Node::kill`] or [`Node::terminate`].
    pub fn restart(&mut self) {
        self.relaunch();
        self.wait_ready("");
    }

    /// Restarts the node and waits only until it listens, not until it is ready.
    pub fn relaunch(&mut self) {
        (self.child, self.address, self.log) =
            spawn(self.launcher, &self.program, &self.folder, &self.address, &self.arguments);
    }

    /// Waits for the node to exit by itself, and returns its exit code.
    pub fn wait(&mut self) -> i32 {
        let code = self.child.wait().unwrap().code().expect("the node ends by itself");
        self.log.wait();
        code
    }

    pub fn signal(&self, name: &str) {
        assert!(Command::new("kill").arg(format!("-{name}")).arg(self.pid().to_string()).status().unwrap().success());
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn terminate(&mut self) -> i32 {
        self.signal("TERM");
        self.wait()
    }

    /// Returns the process log since the last start, as far as it has been read. While the node runs, use
    /// [`Node::wait_for_log`].
    pub fn logged(&self) -> String {
        self.log.text.lock().unwrap().clone()
    }

    /// Waits until the process log contains `text`, and returns the log. It includes everything that was written before
    /// that text.
    pub fn wait_for_log(&self, text: &str) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let log = self.logged();
            if log.contains(text) {
                return log;
            }
            assert!(Instant::now() < deadline, "not logged within {TIMEOUT:?}: {text}\n{log}");
            std::thread::sleep(POLL);
        }
    }

    /// Sends a GET request and returns the status and body.
    pub fn get(&self, path: &str) -> (u16, String) {
        send(&format!("GET {path} HTTP/1.1"), &self.address, &[], b"").unwrap_or((0, String::new()))
    }

    pub fn post_form(&self, path: &str, form: &[(&str, &str)]) -> (u16, String) {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        send(&format!("POST {path} HTTP/1.1"), &self.address, &headers, body.as_bytes()).unwrap()
    }

    pub fn post(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> (u16, String) {
        send(&format!("POST {path} HTTP/1.1"), &self.address, headers, body).unwrap()
    }

    /// Sends samples by remote write.
    pub fn write(&self, series: &[WrittenSeries<'_>]) -> (u16, String) {
        self.post("/api/v1/write", &WRITE_HEADERS, &write_request(series))
    }

    /// Returns the number of data files in the node's local object store.
    pub fn data_files(&self) -> usize {
        walk(&self.folder.join("data")).iter().filter(|name| name.ends_with(".parquet")).count()
    }

    /// Returns the `data` field of a GET request that must succeed.
    pub fn data(&self, path: &str) -> Value {
        let (status, body) = self.get(path);
        assert_eq!(status, 200, "{path}: {body}");
        let mut response: Value = serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"));
        assert_eq!(response["status"], "success", "{body}");
        response["data"].take()
    }

    /// Returns `data.result` of an instant query.
    pub fn query(&self, expr: &str, time: Option<f64>) -> Value {
        let time = time.map(|time| time.to_string());
        let mut form = vec![("query", expr)];
        form.extend(time.as_deref().map(|time| ("time", time)));
        let (status, body) = self.post_form("/api/v1/query", &form);
        assert_eq!(status, 200, "{expr}: {body}");
        serde_json::from_str::<Value>(&body).unwrap()["data"]["result"].take()
    }

    /// Returns the single value of an instant query.
    pub fn number(&self, expr: &str, time: Option<f64>) -> Option<f64> {
        self.query(expr, time)[0]["value"][1].as_str().map(|text| text.parse().unwrap())
    }
}

fn walk(folder: &Path) -> Vec<String> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    entries
        .flatten()
        .flat_map(
            |entry| if entry.path().is_dir() { walk(&entry.path()) } else { vec![entry.path().display().to_string()] },
        )
        .collect()
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Labels and samples of one series of a write request.
pub type WrittenSeries<'a> = (&'a [(&'a str, &'a str)], &'a [(i64, f64)]);

/// Headers of a remote-write 1.0 request.
pub const WRITE_HEADERS: [(&str, &str); 3] = [
    ("content-encoding", "snappy"),
    ("content-type", "application/x-protobuf"),
    ("x-prometheus-remote-write-version", "0.1.0"),
];

/// The binary under test.
pub const BINARY: &str = env!("CARGO_BIN_EXE_pharos");

pub fn binary() -> Command {
    Command::new(BINARY)
}

pub fn launched(launcher: &[&str], program: &Path) -> Command {
    let Some((first, rest)) = launcher.split_first() else { return Command::new(program) };
    let mut command = Command::new(first);
    command.args(rest).arg(program);
    command
}

/// The captured standard error of a process.
struct Log {
    text: Arc<Mutex<String>>,
    reader: Option<JoinHandle<()>>,
}

impl Log {
    /// Waits until the last line has been read.
    fn wait(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.join().unwrap();
        }
    }
}

fn spawn(launcher: &[&str], program: &Path, folder: &Path, listen: &str, arguments: &[String]) -> (Child, String, Log) {
    let mut command = launched(launcher, program);
    // Under this name, the binary runs as a server without a subcommand.
    if !program.ends_with("alertmanager") {
        command.arg("server");
    }
    let mut child = command
        .arg(format!("--config.file={}", folder.join("config.yml").display()))
        .arg(format!("--storage.path={}", folder.join("data").display()))
        .arg(format!("--web.listen-address={listen}"))
        .args(arguments)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (address, log) = listening_address(&mut child);
    (child, address, log)
}

/// Waits for the log line with the node's listen address. The process log is captured and also forwarded to the test's
/// output.
fn listening_address(child: &mut Child) -> (String, Log) {
    let lines = BufReader::new(child.stderr.take().expect("standard error is piped")).lines();
    let (send_address, address) = mpsc::channel();
    let text = Arc::new(Mutex::new(String::new()));
    let log = Arc::clone(&text);
    // Read to the end, so that the node never blocks on a full pipe.
    let reader = std::thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            if let Some((_, address)) = line.split_once("msg=\"Listening on\" address=") {
                let _ = send_address.send(address.to_owned());
            }
            eprintln!("node: {line}");
            let mut log = log.lock().unwrap();
            log.push_str(&line);
            log.push('\n');
        }
    });
    let address = address.recv_timeout(TIMEOUT).expect("the node says where it listens");
    (address, Log { text, reader: Some(reader) })
}

/// Waits until a condition holds.
pub fn eventually(what: &str, holds: impl FnMut() -> bool) {
    eventually_within(TIMEOUT, what, holds);
}

/// Waits until `find` returns a value. Use it for things that a cluster moves between nodes, and that are briefly on
/// none.
pub fn eventually_some<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    eventually(what, || {
        found = find();
        found.is_some()
    });
    found.expect("it was waited for")
}

pub fn eventually_within(timeout: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + timeout;
    while !holds() {
        assert!(Instant::now() < deadline, "not within {timeout:?}: {what}");
        std::thread::sleep(POLL);
    }
}

/// Sends one request on a new connection, and returns the status and body, or `None` if there is no response.
pub fn send(line: &str, address: &str, headers: &[(&str, &str)], body: &[u8]) -> Option<(u16, String)> {
    let (head, body) = exchange(line, address, headers, body)?;
    Some((head.split(' ').nth(1)?.parse().ok()?, String::from_utf8_lossy(&body).into_owned()))
}

/// Sends a request like `send`, and returns the response head in lower case and the raw body.
pub fn exchange(line: &str, address: &str, headers: &[(&str, &str)], body: &[u8]) -> Option<(String, Vec<u8>)> {
    let mut stream = std::net::TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    let mut head = format!("{line}\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {}\r\n", body.len());
    headers.iter().for_each(|(name, value)| head.push_str(&format!("{name}: {value}\r\n")));
    stream.write_all(format!("{head}\r\n").as_bytes()).ok()?;
    // The node may respond and close the connection before it has read a body that it rejects.
    let _ = stream.write_all(body);
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    let at = response.windows(4).position(|window| window == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&response[..at]).to_ascii_lowercase();
    let body = &response[at + 4..];
    let body = if head.contains("transfer-encoding: chunked") { unchunk(body) } else { body.to_vec() };
    Some((head, body))
}

fn unchunk(mut body: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some(at) = body.windows(2).position(|window| window == b"\r\n") {
        let size = std::str::from_utf8(&body[..at]).ok().and_then(|size| usize::from_str_radix(size.trim(), 16).ok());
        let rest = &body[at + 2..];
        let Some(size) = size.filter(|size| *size > 0 && *size <= rest.len()) else { break };
        out.extend_from_slice(&rest[..size]);
        body = rest[size..].strip_prefix(b"\r\n").unwrap_or(&rest[size..]);
    }
    out
}

/// Encodes a compressed remote-write body. The request is well-formed only if the labels are sorted.
pub fn write_request(series: &[WrittenSeries<'_>]) -> Vec<u8> {
    let mut request = Vec::new();
    for (labels, samples) in series {
        let mut one = Vec::new();
        for (name, value) in *labels {
            let mut label = Vec::new();
            field(&mut label, 0x0a, name.as_bytes());
            field(&mut label, 0x12, value.as_bytes());
            field(&mut one, 0x0a, &label);
        }
        for (ts, value) in *samples {
            let mut sample = vec![0x09];
            sample.extend_from_slice(&value.to_le_bytes());
            sample.push(0x10);
            varint(&mut sample, *ts as u64);
            field(&mut one, 0x12, &sample);
        }
        field(&mut request, 0x0a, &one);
    }
    compress(&request)
}

pub fn compress(body: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(body).unwrap()
}

/// Appends a length-delimited field to a protobuf message.
pub fn field(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a protobuf varint.
pub fn varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Returns the current time in milliseconds since the epoch.
pub fn now_ms() -> i64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as i64
}

/// Returns a time at least `hours` ago from which samples are sealed and compacted the same way whenever a test runs.
/// It is the start of an hour, and also of the widest compaction window for `--storage.seal-interval=1m`, which is 336
/// minutes.
pub fn aligned_past_ms(hours: i64) -> i64 {
    const HOUR_MS: i64 = 3_600_000;
    const PERIOD_MS: i64 = 28 * HOUR_MS;
    (now_ms() - hours * HOUR_MS) / PERIOD_MS * PERIOD_MS
}
