//! Tests against a mock ZooKeeper on loopback that implements what these clients use: nodes and one-time watches.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::super::Discovery;
use super::super::tests::promtool::assert_labels;
use super::super::tests::{await_targets, job, options};

const STAT: [u8; 68] = [0; 68];

#[derive(Default)]
struct State {
    nodes: BTreeMap<String, String>,
    /// For each watch: the client to notify, whether it watches for added and removed children, and the node's path.
    watches: Vec<(mpsc::UnboundedSender<Vec<u8>>, bool, String)>,
}

struct Server {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    connections: Arc<Mutex<JoinSet<io::Result<()>>>>,
    _accepting: JoinSet<()>,
}

impl Server {
    async fn start(nodes: &[(&str, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::<Mutex<State>>::default();
        let connections = Arc::<Mutex<JoinSet<_>>>::default();
        let known = state.clone();
        let open = connections.clone();
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                open.lock().spawn(serve(stream, known.clone()));
            }
        });
        let server = Self { address, state, connections, _accepting: accepting };
        nodes.iter().for_each(|(path, data)| server.set(path, Some(data)));
        server
    }

    /// Writes a node, or removes it if `data` is `None`.
    fn set(&self, path: &str, data: Option<&str>) {
        let mut state = self.state.lock();
        let before = match data {
            Some(data) => state.nodes.insert(path.to_owned(), data.to_owned()),
            None => state.nodes.remove(path),
        };
        let parent = path.rsplit_once('/').unwrap().0;
        let has_come_or_gone = before.is_some() != data.is_some();
        state.watches.retain(|(client, of_children, watched)| {
            let is_notified = if *of_children {
                has_come_or_gone && (watched == parent || data.is_none() && watched == path)
            } else {
                watched == path
            };
            if is_notified {
                // Clients reread the node regardless of the event type.
                let event = [&numbers(&[-1, 0, 0, 0, 3, 3])[..], &text(watched)].concat();
                let _ = client.send(event);
            }
            !is_notified
        });
    }

    /// Closes all connections.
    fn cut(&self) {
        self.connections.lock().abort_all();
    }

    fn config(&self, key: &str, paths: &str) -> String {
        format!("{key}: [{{servers: ['{}'], paths: [{paths}]}}]", self.address)
    }
}

fn numbers(numbers: &[i32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

fn text(text: &str) -> Vec<u8> {
    [&numbers(&[text.len() as i32])[..], text.as_bytes()].concat()
}

async fn message(stream: &mut (impl tokio::io::AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_i32().await? as usize];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn serve(stream: TcpStream, state: Arc<Mutex<State>>) -> io::Result<()> {
    let (mut requests, mut responses) = stream.into_split();
    let (client, mut queue) = mpsc::unbounded_channel::<Vec<u8>>();
    let requested = message(&mut requests).await?;
    let timeout_ms = i32::from_be_bytes(requested[12..16].try_into().unwrap());
    let _ = client.send([&numbers(&[0, timeout_ms, 0, 1])[..], &numbers(&[16]), &[0; 17]].concat());
    let answering = async {
        while let Some(response) = queue.recv().await {
            responses.write_i32(response.len() as i32).await?;
            responses.write_all(&response).await?;
        }
        Ok(())
    };
    let reading = async {
        loop {
            let request = message(&mut requests).await?;
            let _ = client.send(respond(&request, &client, &mut state.lock()));
        }
    };
    tokio::select! { ended = answering => ended, ended = reading => ended }
}

fn respond(request: &[u8], client: &mpsc::UnboundedSender<Vec<u8>>, state: &mut State) -> Vec<u8> {
    let number = |at: usize| i32::from_be_bytes(request[at..at + 4].try_into().unwrap());
    let xid = number(0);
    let kind = number(4);
    let head = |error: i32| numbers(&[xid, 0, 0, error]);
    if !matches!(kind, 3 | 4 | 8 | 12) {
        return head(0);
    }
    let path = std::str::from_utf8(&request[12..request.len() - 1]).unwrap();
    let of_children = matches!(kind, 8 | 12);
    let found = state.nodes.get(path);
    if (found.is_some() || kind == 3) && request.last() == Some(&1) {
        state.watches.push((client.clone(), of_children, path.to_owned()));
    }
    let Some(data) = found else { return head(-101) };
    let below = format!("{path}/");
    let children = state.nodes.keys().filter_map(|node| node.strip_prefix(&below)).filter(|name| !name.contains('/'));
    let children: Vec<_> = children.map(text).collect();
    let content = match kind {
        3 => Vec::new(),
        4 => text(data),
        _ => [numbers(&[children.len() as i32]), children.concat()].concat(),
    };
    let stat = if kind == 8 { &[][..] } else { &STAT };
    [&head(0)[..], &content, stat].concat()
}

const MEMBER: &str = r#"{"serviceEndpoint": {"host": "10.0.0.1", "port": 80},
    "additionalEndpoints": {"http-admin": {"host": "10.0.0.1", "port": 81}, "aurora": {"host": "fd00::1", "port": 82}},
    "status": "ALIVE", "shard": 3}"#;

#[tokio::test]
async fn labels_are_those_of_prometheus() {
    let nodes = [
        ("/s", ""),
        ("/s/web", "{}"),
        ("/s/web/member_0001", MEMBER),
        ("/s/db", "no target"),
        ("/s/db/member_0002", r#"{"serviceEndpoint": {"host": "fd00::2", "port": 5432}, "status": "DEAD"}"#),
        ("/s/db/member_0003", r#"{"serviceEndpoint": {"host": 1}}"#),
        ("/n", ""),
        ("/n/a", r#"{"host": "10.0.0.3", "port": 99, "name": "n1", "weight": 2}"#),
        ("/n/b", r#"{"host": "h"}"#),
    ];
    let server = Server::start(&nodes).await;
    assert_labels("zookeeper/serverset", &server.config("serverset_sd_configs", "/s")).await;
    assert_labels("zookeeper/nerve", &server.config("nerve_sd_configs", "/n")).await;
}

fn shown(path: &str, port: u16) -> String {
    format!(
        "{{__address__=\"h:{port}\", __meta_nerve_endpoint_host=\"h\", __meta_nerve_endpoint_port=\"{port}\", \
         __meta_nerve_path=\"{path}\"}}"
    )
}

#[tokio::test]
async fn changes_are_followed_and_a_lost_server_changes_nothing() {
    let member = |port: u16| format!(r#"{{"host": "h", "port": {port}}}"#);
    let server = Server::start(&[("/a", ""), ("/a/x", &member(1)), ("/a/y", "")]).await;
    let discovery = Discovery::start(options().0);
    // The second path does not exist yet. The servers are tried in turn.
    let config = server.config("nerve_sd_configs", "/a, /b").replacen("['", &format!("['{}', '", server.address), 1);
    discovery.apply(&[job(&format!("{{job_name: z, {config}}}"))]).await;
    let mut targets = discovery.targets();
    await_targets(&mut targets, "z", &shown("/a/x", 1)).await;
    server.set("/a/x", Some(&member(2)));
    await_targets(&mut targets, "z", &shown("/a/x", 2)).await;
    server.set("/a/y/z", Some(&member(3)));
    server.set("/b", Some(&member(4)));
    let three = [shown("/a/x", 2), shown("/a/y/z", 3), shown("/b", 4)].join("\n");
    await_targets(&mut targets, "z", &three).await;

    server.cut();
    server.set("/a/x", None);
    await_targets(&mut targets, "z", &[shown("/a/y/z", 3), shown("/b", 4)].join("\n")).await;
    server.set("/a/y/z", None);
    server.set("/b", None);
    await_targets(&mut targets, "z", "").await;
}
