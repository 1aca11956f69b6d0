//! SeaweedFS as a real S3 service for tests. `make peers` installs its program, `weed`.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write as _};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Stdio};

use crate::free_port;

/// A running service on loopback with a bucket `test`. It stops when this value is dropped.
#[derive(Debug)]
pub struct Seaweed {
    process: Child,
    pub address: SocketAddr,
    /// The pipe is held open, because the service exits when it cannot write to it.
    _output: BufReader<ChildStdout>,
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        // The process may already have exited. It is reaped either way.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Seaweed {
    /// Starts the service with its data in `folder`. Returns `None` and reports a skip if `weed` is not installed.
    pub fn start(folder: &std::path::Path) -> Option<Self> {
        if !pharos_test_skip::installed("weed") {
            return None;
        }
        let ports = [(); 10].map(|()| free_port());
        let address = |i: usize| SocketAddr::from(([127, 0, 0, 1], ports[i]));
        let flags = ["admin", "master", "volume", "filer", "s3"];
        let ports_of = |(i, flag): (usize, &&str)| {
            let [http, grpc] = [address(2 * i).port(), address(2 * i + 1).port()];
            [format!("-{flag}.port={http}"), format!("-{flag}.port.grpc={grpc}")]
        };
        let arguments: Vec<_> = flags.iter().enumerate().flat_map(ports_of).collect();
        let master = format!("{}.{}", address(2), address(3).port());
        let address = address(8);
        let log = folder.join("weed.log");
        let mut process = Command::new("weed")
            .args(["mini", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-admin.ui=false", "-webdav=false"])
            .args(["-s3.port.iceberg=0", "-master.telemetry=false"])
            .arg(format!("-dir={}", folder.display()))
            .args(arguments)
            .envs([("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")])
            .stdout(Stdio::piped())
            .stderr(File::create(&log).expect("the folder is writable"))
            .spawn()
            .expect("weed starts");
        let mut output = BufReader::new(process.stdout.take().expect("its output is a pipe"));
        let ready = output.by_ref().lines().map_while(Result::ok).any(|line| line.contains("running and ready"));
        let service = Self { process, address, _output: output };
        assert!(ready, "weed exited before it was ready:\n{}", std::fs::read_to_string(log).unwrap_or_default());
        create_bucket(&master);
        Some(service)
    }
}

/// Creates the bucket `test`. The master's address has the form `host:port.grpc_port`.
fn create_bucket(master: &str) {
    let mut shell = Command::new("weed");
    shell.args(["shell", &format!("-master={master}")]);
    let mut shell =
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("weed starts");
    let command = b"s3.bucket.create -name test\n";
    shell.stdin.take().expect("its input is a pipe").write_all(command).expect("the shell reads its input");
    let output = shell.wait_with_output().expect("the shell exits");
    // The shell exits with success even if a command fails.
    assert!(String::from_utf8_lossy(&output.stdout).contains("created bucket test"), "{output:?}");
}

/// Returns the environment variables for a client of the service at `address`, which may be that of a proxy.
pub fn environment(address: SocketAddr) -> [(&'static str, String); 4] {
    [
        ("AWS_ENDPOINT_URL", format!("http://{address}")),
        ("AWS_ACCESS_KEY_ID", "key".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
        ("AWS_REGION", "us-east-1".to_owned()),
    ]
}
