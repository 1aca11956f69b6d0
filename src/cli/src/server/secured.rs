//! Prepares the start of a node in a cluster that secures itself: `--init`, `--join`, and every later start.
//!
//! It finds the cluster's key and settings, and turns them into defaults of the ordinary flags. Invariants: nothing is
//! written until the token, the object store and the flags have been accepted. A member starts from its own folder alone.

mod address;
mod install;
mod join;
mod store_claim;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use pharos_authority::{Folder, JoinToken, JoinTokenError, RecoveryKey, SecretFile, Settings};
use pharos_cluster::node::NodeDir;
use pharos_fs::{Disk, read_text};
use pharos_node::flags::{FlagValues, SHARED_FLAGS};
use pharos_replica::config::CLUSTER_DIR;

use self::address::{ADVERTISE, LISTEN, PEERS};
pub(super) use self::install::install;

const INIT: &str = "init";
const JOIN: &str = "join";
const KEY_FILE: &str = "recovery-key-file";
const STORE: &str = "object-store";
const INITIAL_NODES: &str = "cluster.initial-nodes";
const RESTORE_FROM: &str = "object-store.restore-from";
/// The flags that a node remembers from its own command line, even if it joins.
const OWN_FLAGS: [&str; 5] = [LISTEN, ADVERTISE, STORE, "cluster.role", "cluster.zone"];
/// The flags that name files of the folder. Those of the cluster port exclude `--init` and `--join`.
const FILES: [(&str, SecretFile); 6] = [
    ("cluster.tls-ca-file", SecretFile::Authority),
    ("cluster.tls-cert-file", SecretFile::NodeCertificate),
    ("cluster.tls-key-file", SecretFile::NodeKey),
    ("cluster.gossip-secret-file", SecretFile::RecoveryKey),
    ("web.config.file", SecretFile::WebConfig),
    ("auth.operator-token-file", SecretFile::OperatorToken),
];
const DEFAULTS: [(&str, &str); 4] = [
    ("cluster.name", "pharos"),
    ("cluster.self-monitoring", "true"),
    ("auth.required", "true"),
    ("web.enable-admin-api", "true"),
];

/// A node that has the key of its cluster.
pub(super) struct Secured {
    folder: Folder,
    key: RecoveryKey,
    settings: Settings,
    occasion: Occasion,
    /// The values of the flags that the command line leaves out.
    pub(super) defaults: FlagValues,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// The node creates a cluster, and its operator has not seen the key yet.
    NewKey,
    /// The node creates a cluster with the operator's key.
    GivenKey,
    Join,
    /// The folder is complete, and stays as it is.
    Restart,
}

type Saved = Option<(RecoveryKey, Settings)>;

/// Returns `None` for a node that is set up with the ordinary flags alone. `given` has those of the command line.
pub(super) fn prepare(given: &FlagValues) -> anyhow::Result<Option<Secured>> {
    let storage_path = PathBuf::from(given.get("storage.path").map_or("data/", String::as_str));
    let folder = Folder::in_storage_path(&storage_path);
    let saved = folder.load()?;
    let has = |flag: &str| given.contains_key(flag);
    if saved.is_none() && !is_init(given) && !has(JOIN) && !has(KEY_FILE) {
        return Ok(None);
    }

    let cluster_dir = storage_path.join(CLUSTER_DIR);
    let has_cluster = NodeDir::cluster_id_in(&Disk, &cluster_dir).is_some();
    // A new key would lock a member out of its cluster.
    ensure!(
        saved.is_some() || has(KEY_FILE) || !has_entries(&cluster_dir),
        "{} has the data of a node, but no folder `secrets`: start the node with its previous flags, or use an empty \
         --storage.path. If the folder was lost, pass --{KEY_FILE} and --{STORE} instead",
        storage_path.display()
    );

    let (key, mut settings, occasion) = match saved {
        Some((key, settings)) if has_cluster => {
            let path = storage_path.display();
            let advice = || format!("{path} has the data of a member, and a new node needs an empty --storage.path");
            check_leftovers(given, &key).with_context(advice)?;
            (key, settings, Occasion::Restart)
        }
        saved => enroll(given, saved, has_cluster)?,
    };

    let mut defaults = FlagValues::from(DEFAULTS.map(|(flag, value)| (flag.to_owned(), value.to_owned())));
    defaults.extend(FILES.map(|(flag, file)| (flag.to_owned(), folder.path(file).display().to_string())));
    if !Path::new("prometheus.yml").exists() {
        defaults.insert("config.file".to_owned(), folder.path(SecretFile::EmptyConfig).display().to_string());
    }
    defaults.extend(settings.flags.clone());
    defaults.extend(address::defaults(given, &mut settings)?);
    Ok(Some(Secured { folder, key, settings, occasion, defaults }))
}

/// Fails if the flags of a member name another cluster. Their files may be gone, and a token may have expired.
fn check_leftovers(given: &FlagValues, key: &RecoveryKey) -> anyhow::Result<()> {
    if let Some(Ok(text)) = given.get(JOIN).map(String::as_str).map(token_text) {
        ensure!(JoinToken::parse(&text)?.pins(key), JoinTokenError::OtherCluster);
    }
    if let Some(Ok(other)) = given.get(KEY_FILE).map(String::as_str).map(read_key) {
        ensure!(other == *key, "the key in --{KEY_FILE} belongs to another cluster");
    }
    Ok(())
}

/// Finds the key and the settings of a node that is not a member yet, or that has lost its folder.
fn enroll(given: &FlagValues, saved: Saved, has_cluster: bool) -> anyhow::Result<(RecoveryKey, Settings, Occasion)> {
    check_combination(given)?;
    let shared = || Settings { flags: select(given, &SHARED_FLAGS), detected_ip: None };

    let (key, mut settings, occasion) = if let Some(file) = given.get(KEY_FILE) {
        (read_key(file)?, shared(), if is_init(given) { Occasion::GivenKey } else { Occasion::Join })
    } else if is_init(given) {
        // The operator may have stored the key that an earlier attempt has printed.
        let printed = saved.filter(|(_, settings)| !settings.flags.contains_key(PEERS)).map(|(key, _)| key);
        (printed.map_or_else(RecoveryKey::generate, Ok)?, shared(), Occasion::NewKey)
    } else {
        let (key, settings) = invitation(given, saved)?;
        (key, settings, Occasion::Join)
    };
    settings.flags.extend(select(given, &OWN_FLAGS));

    let store = settings.flags.get(STORE);
    let store = store.context("--object-store is required: name a bucket, or a directory that all nodes share")?;
    if !has_cluster && !is_init(given) {
        ensure!(
            settings.flags.contains_key(PEERS) || given.contains_key(PEERS),
            "this node is in no cluster yet: pass --{INIT} to create one, or --{JOIN} with a token"
        );
    } else if !has_cluster && !given.contains_key(RESTORE_FROM) {
        store_claim::ensure_unclaimed(store)?;
    }
    Ok((key, settings, occasion))
}

/// Asks the cluster, unless an earlier start has. A query node needs that, because it joins again at each start.
fn invitation(given: &FlagValues, saved: Saved) -> anyhow::Result<(RecoveryKey, Settings)> {
    let token = match (given.get(JOIN).map(String::as_str).map(token_text), saved.as_ref()) {
        (None | Some(Err(_)), Some(saved)) => return Ok(saved.clone()),
        (text, _) => JoinToken::parse(&text.context("--join is required")??)?,
    };
    match saved.filter(|(key, settings)| token.pins(key) && settings.flags.contains_key(PEERS)) {
        Some(saved) => Ok(saved),
        None => join::fetch(&token, given.get(STORE).map(String::as_str)),
    }
}

fn check_combination(given: &FlagValues) -> anyhow::Result<()> {
    let has = |flag: &str| given.contains_key(flag);
    ensure!(!is_init(given) || !has(JOIN) && !has(PEERS), "--{INIT} creates a cluster, so the node cannot join one");
    ensure!(!has(JOIN) || !has(KEY_FILE), "pass either --{JOIN} or --{KEY_FILE}");
    ensure!(!has(INITIAL_NODES) || has(KEY_FILE), "--{INITIAL_NODES} is not needed: the other nodes use --{JOIN}");

    let of_cluster_port = FILES.map(|(flag, _)| flag).into_iter().filter(|flag| flag.starts_with("cluster."));
    if let Some(flag) = of_cluster_port.chain(["cluster.allow-plaintext"]).find(|flag| has(flag)) {
        bail!("--{flag} is for clusters with your own authority, which use neither --{INIT} nor --{JOIN}");
    }

    ensure!(
        !is_init(given) || !has(RESTORE_FROM) || has(KEY_FILE) || has("object-store.state-key-file"),
        "a restore needs --{KEY_FILE}. If the key is lost, pass an empty --object-store.state-key-file to skip the \
         encrypted documents"
    );
    Ok(())
}

fn is_init(given: &FlagValues) -> bool {
    given.get(INIT).is_some_and(|value| value == "true")
}

fn select(given: &FlagValues, flags: &[&str]) -> FlagValues {
    flags.iter().filter_map(|flag| Some(((*flag).to_owned(), given.get(*flag)?.clone()))).collect()
}

fn has_entries(dir: &Path) -> bool {
    std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some())
}

/// Returns the value of `--join`, or the content of the file that it names as `@FILE`.
fn token_text(value: &str) -> anyhow::Result<String> {
    let Some(file) = value.strip_prefix('@') else { return Ok(value.to_owned()) };
    read_text(&Disk, Path::new(file)).context("cannot read the file of --join")
}

fn read_key(file: &str) -> anyhow::Result<RecoveryKey> {
    // The error does not repeat the value, which may be the key itself.
    let text = read_text(&Disk, Path::new(file)).context("cannot read the file of --recovery-key-file")?;
    RecoveryKey::parse(&text).with_context(|| format!("--{KEY_FILE}={file}"))
}
