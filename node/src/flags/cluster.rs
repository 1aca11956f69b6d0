//! Parses the flags that make a node part of a multi-node cluster.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use pharos_model::{byte_size, duration};
use pharos_replica::config::{ClusterConfig, TlsFiles};

use super::FlagError;

const LISTEN: &str = "cluster.listen-address";
const ROLE: &str = "cluster.role";
const SNAPSHOT_RATE: &str = "cluster.snapshot-rate";
const REPAIR_AFTER: &str = "cluster.repair-after";
/// With less time, an election or a pause of the process could start a repair.
const REPAIR_AFTER_MIN_MS: i64 = 5000;
const TLS: [&str; 3] = ["cluster.tls-cert-file", "cluster.tls-key-file", "cluster.tls-ca-file"];
const GOSSIP_SECRET: &str = "cluster.gossip-secret-file";
/// The flags that require `--cluster.listen-address`.
pub(super) const OF_MEMBERS: [&str; 11] = [
    "cluster.name",
    "cluster.advertise-address",
    "cluster.initial-nodes",
    "cluster.join",
    "cluster.zone",
    ROLE,
    "cluster.allow-plaintext",
    TLS[0],
    TLS[1],
    TLS[2],
    GOSSIP_SECRET,
];

/// Parses the cluster flags. Returns `None` for a standalone node.
pub(super) fn read_cluster(texts: &BTreeMap<String, String>) -> Result<Option<ClusterConfig>, FlagError> {
    let flags = Texts(texts);
    if flags.text(LISTEN).is_empty() {
        let set = |flag: &&&str| !matches!(flags.text(flag), "" | "false");
        return match OF_MEMBERS.iter().find(set) {
            Some(flag) => {
                Err(flags
                    .error(flag, format!("needs --{LISTEN}, the address on which this node listens for other nodes")))
            }
            None => Ok(None),
        };
    }

    let listen = match flags.text(LISTEN) {
        port if port.starts_with(':') => format!("0.0.0.0{port}"),
        full => full.to_owned(),
    };
    let advertise = match flags.text("cluster.advertise-address") {
        "" if names_a_host(&listen) => listen.clone(),
        "" => {
            let reason = "has no host that other nodes could reach: also set --cluster.advertise-address=HOST:PORT";
            return Err(flags.error(LISTEN, reason));
        }
        given => given.to_owned(),
    };

    let name = flags.text("cluster.name");
    if name.is_empty() {
        return Err(
            flags.error("cluster.name", "is required in a multi-node cluster and must be the same on all nodes")
        );
    }
    if flags.text("object-store").is_empty() {
        let reason = "is required in a multi-node cluster: all nodes must reach the same data files, at s3://BUCKET/PREFIX or at file:///DIR on a shared file system; if this node ran standalone before, the store must contain the contents of objects/ from its storage path";
        return Err(flags.error("object-store", reason));
    }

    let tls = flags.tls()?;
    let (initial_nodes, join) = one_list(&advertise, flags.list("cluster.initial-nodes"), flags.list("cluster.join"));
    let gossip_secret = Some(flags.text(GOSSIP_SECRET)).filter(|path| !path.is_empty()).map(PathBuf::from);
    if tls.is_some() && gossip_secret.is_none() {
        let reason = "is required with TLS, which does not encrypt gossip datagrams: use a file with the same secret on all nodes; generate one with `openssl rand -hex 32`";
        return Err(flags.error(GOSSIP_SECRET, reason));
    }

    let is_query_node = match flags.text(ROLE) {
        "" | "storage" => false,
        "query" if join.is_empty() => {
            return Err(flags.error(ROLE, "needs --cluster.join, because a query node cannot create a cluster"));
        }
        "query" => true,
        _ => return Err(flags.error(ROLE, "must be storage or query")),
    };

    Ok(Some(ClusterConfig {
        is_query_node,
        name: name.to_owned(),
        listen,
        advertise,
        initial_nodes,
        join,
        zone: flags.text("cluster.zone").to_owned(),
        allow_plaintext: flags.text("cluster.allow-plaintext") == "true",
        tls,
        gossip_secret,
        snapshot_rate: flags.snapshot_rate()?,
        repair_after: flags.repair_after()?,
    }))
}

/// Picks one list if both are given, as on a command line that all nodes share. Nodes in `initial_nodes` bootstrap the
/// cluster, and all others join it.
fn one_list(own: &str, initial_nodes: Vec<String>, join: Vec<String>) -> (Vec<String>, Vec<String>) {
    match (initial_nodes.is_empty(), join.is_empty()) {
        (false, false) if initial_nodes.iter().any(|node| node == own) => (initial_nodes, Vec::new()),
        (false, false) => (Vec::new(), join),
        _ => (initial_nodes, join),
    }
}

/// Returns whether an address can be advertised: it has a port, and its host is not a wildcard.
pub fn names_a_host(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or("", |(host, _)| host);
    !matches!(host, "" | "0.0.0.0" | "[::]" | "::")
}

struct Texts<'a>(&'a BTreeMap<String, String>);

impl<'a> Texts<'a> {
    fn text(&self, flag: &str) -> &'a str {
        &self.0[flag]
    }

    fn error(&self, flag: &'static str, reason: impl Into<String>) -> FlagError {
        FlagError::Value { flag, value: self.0[flag].clone(), reason: reason.into() }
    }

    fn snapshot_rate(&self) -> Result<Option<NonZeroU64>, FlagError> {
        let bytes =
            byte_size::parse(self.text(SNAPSHOT_RATE)).map_err(|error| self.error(SNAPSHOT_RATE, error.to_string()))?;
        let bytes = u64::try_from(bytes).map_err(|_| self.error(SNAPSHOT_RATE, "must not be negative"))?;
        Ok(NonZeroU64::new(bytes))
    }

    fn repair_after(&self) -> Result<Option<Duration>, FlagError> {
        match duration::parse_ms(self.text(REPAIR_AFTER)) {
            Ok(0) => Ok(None),
            Ok(ms @ REPAIR_AFTER_MIN_MS..) => Ok(Some(Duration::from_millis(ms.unsigned_abs()))),
            Ok(_) => Err(self.error(REPAIR_AFTER, "must be at least 5s, or 0 to turn repairs off")),
            Err(error) => Err(self.error(REPAIR_AFTER, error.to_string())),
        }
    }

    fn list(&self, flag: &str) -> Vec<String> {
        let entries = self.text(flag).split(',').map(str::trim).filter(|entry| !entry.is_empty());
        entries.map(str::to_owned).collect()
    }

    fn tls(&self) -> Result<Option<TlsFiles>, FlagError> {
        match TLS.map(|flag| self.text(flag)) {
            ["", "", ""] => Ok(None),
            [cert, key, ca] if !cert.is_empty() && !key.is_empty() && !ca.is_empty() => {
                Ok(Some(TlsFiles { cert: cert.into(), key: key.into(), ca: ca.into() }))
            }
            given => {
                let missing =
                    TLS.into_iter().zip(given).find(|(_, path)| path.is_empty()).map_or(TLS[0], |(flag, _)| flag);
                Err(self.error(missing, "the certificate, key and CA files must be given together"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(given: &[(&str, &str)]) -> Result<Option<ClusterConfig>, String> {
        let mut texts: BTreeMap<String, String> =
            OF_MEMBERS.iter().map(|flag| ((*flag).to_owned(), String::new())).collect();
        texts.extend([LISTEN, "object-store"].map(|flag| (flag.to_owned(), String::new())));
        texts.insert(SNAPSHOT_RATE.to_owned(), "100MB".to_owned());
        texts.insert(REPAIR_AFTER.to_owned(), "30m".to_owned());
        texts.extend(given.iter().map(|(flag, value)| ((*flag).to_owned(), (*value).to_owned())));
        read_cluster(&texts).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_with_an_address_for_others_is_a_member() {
        let store = ("object-store", "s3://bucket");
        let member = read(&[
            (LISTEN, ":9095"),
            ("cluster.advertise-address", "node-1:9095"),
            ("cluster.name", "prod"),
            ("cluster.initial-nodes", "node-1:9095, node-2:9095"),
            ("cluster.join", ""),
            store,
        ]);
        let member = member.unwrap().unwrap();
        let http = |web: &str| member.http(web.parse().unwrap());
        assert_eq!((member.listen.as_str(), http("0.0.0.0:9090")), ("0.0.0.0:9095", "node-1:9090".into()));
        assert_eq!((http("10.0.0.1:80"), http("[::]:80")), ("10.0.0.1:80".into(), "node-1:80".into()));
        assert_eq!(member.initial_nodes, ["node-1:9095", "node-2:9095"]);
        let near = read(&[(LISTEN, "127.0.0.1:9095"), ("cluster.name", "a"), store]).unwrap().unwrap();
        assert_eq!((near.advertise.as_str(), near.snapshot_rate), ("127.0.0.1:9095", NonZeroU64::new(100 << 20)));
        let unlimited =
            read(&[(LISTEN, "a:9095"), ("cluster.name", "a"), store, (SNAPSHOT_RATE, "0")]).unwrap().unwrap();
        assert_eq!(unlimited.snapshot_rate, None);
    }

    #[test]
    fn repairs_can_be_turned_off_but_not_made_immediate() {
        let seconds = |text| {
            let given = [(LISTEN, "a:1"), ("cluster.name", "a"), ("object-store", "s3://b"), (REPAIR_AFTER, text)];
            read(&given).ok().map(|member| member.unwrap().repair_after.map(|delay| delay.as_secs()))
        };
        assert_eq!(["30m", "0", "30ms", "soon"].map(seconds), [Some(Some(1800)), Some(None), None, None]);
    }

    #[test]
    fn one_command_line_serves_those_that_begin_and_those_that_join() {
        let lists = |own: &str| {
            let both = [("cluster.initial-nodes", "a:1,b:1"), ("cluster.join", "a:1")];
            let member = read(&[(LISTEN, own), ("cluster.name", "c"), ("object-store", "s3://d"), both[0], both[1]]);
            let member = member.unwrap().unwrap();
            (member.initial_nodes, member.join)
        };
        assert_eq!(lists("b:1"), (vec!["a:1".to_owned(), "b:1".to_owned()], vec![]));
        assert_eq!(lists("c:1"), (vec![], vec!["a:1".to_owned()]));
    }

    #[test]
    fn invalid_flag_combinations_are_rejected_with_the_reason() {
        assert_eq!(read(&[]), Ok(None));
        let name = ("cluster.name", "a");
        let store = ("object-store", "s3://bucket");
        for (given, expected) in [
            (vec![name], "--cluster.name=a: needs --cluster.listen-address"),
            (vec![("cluster.allow-plaintext", "true")], "--cluster.allow-plaintext=true: needs"),
            (vec![(LISTEN, ":1"), name, store], "--cluster.listen-address=:1: has no host"),
            (vec![(LISTEN, "a:1"), store], "--cluster.name=: is required"),
            (vec![(LISTEN, "a:1"), name], "--object-store=: is required"),
            (vec![(LISTEN, "a:1"), name, store, (TLS[0], "c")], "--cluster.tls-key-file=: the certificate, key"),
            (
                vec![(LISTEN, "a:1"), name, store, (TLS[0], "c"), (TLS[1], "k"), (TLS[2], "a")],
                "--cluster.gossip-secret-file=: is required with TLS",
            ),
            (vec![(GOSSIP_SECRET, "s")], "--cluster.gossip-secret-file=s: needs --cluster.listen-address"),
            (vec![(LISTEN, "a:1"), name, store, (SNAPSHOT_RATE, "x")], "--cluster.snapshot-rate=x: "),
        ] {
            let error = read(&given).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
