//! The folder `secrets` in the storage path, whose files are the defaults of a node's flags.
//!
//! Invariant: the folder counts only if it has its settings, which are written after the key. All other files can be
//! created again from the key.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use pharos_model::TimestampMs;
use rcgen::KeyPair;
use serde::{Deserialize, Serialize};

use crate::certificate::{self, CertificateRequest};
use crate::recovery_key::RecoveryKey;

const FORMAT: u32 = 1;
const WEB_CONFIG: &str = "tls_server_config:\n  cert_file: node.pem\n  key_file: node.key\n";

#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

#[derive(Clone, Copy, Debug)]
pub enum SecretFile {
    RecoveryKey,
    Settings,
    Authority,
    NodeCertificate,
    NodeKey,
    AdminToken,
    OperatorToken,
    WebConfig,
    EmptyConfig,
    Client,
    Lock,
}

/// What a node remembers from its first start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Values by the name of their flag.
    pub flags: BTreeMap<String, String>,
    /// The address that the node chose, because no flag named one.
    pub detected_ip: Option<IpAddr>,
}

#[derive(Serialize, Deserialize)]
struct SettingsFile {
    format: u32,
    #[serde(flatten)]
    settings: Settings,
}

#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    #[error("cannot use {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is damaged, or of a later release: {reason}", path.display())]
    Invalid { path: PathBuf, reason: String },
    #[error("another process is using {}: give each node its own --storage.path", .0.display())]
    Locked(PathBuf),
    #[error("cannot create a certificate")]
    Certificate(#[from] rcgen::Error),
}

impl Folder {
    pub fn in_storage_path(storage_path: &Path) -> Self {
        Self(storage_path.join("secrets"))
    }

    pub fn path(&self, file: SecretFile) -> PathBuf {
        self.0.join(match file {
            SecretFile::RecoveryKey => "recovery.key",
            SecretFile::Settings => "settings.json",
            SecretFile::Authority => "ca.pem",
            SecretFile::NodeCertificate => "node.pem",
            SecretFile::NodeKey => "node.key",
            SecretFile::AdminToken => "admin.token",
            SecretFile::OperatorToken => "operator.token",
            SecretFile::WebConfig => "web.yml",
            SecretFile::EmptyConfig => "empty.yml",
            SecretFile::Client => "client.yml",
            SecretFile::Lock => "lock",
        })
    }

    /// Returns `None` if nothing has been saved.
    pub fn load(&self) -> Result<Option<(RecoveryKey, Settings)>, FolderError> {
        let text = match fs::read_to_string(self.path(SecretFile::Settings)) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
            read => read.map_err(|source| self.failed(SecretFile::Settings, source))?,
        };
        let saved: SettingsFile = serde_json::from_str(&text).map_err(|it| self.invalid(SecretFile::Settings, it))?;
        if saved.format != FORMAT {
            return Err(self.invalid(SecretFile::Settings, format!("its format is {}", saved.format)));
        }

        let key = RecoveryKey::parse(&self.read(SecretFile::RecoveryKey)?);
        Ok(Some((key.map_err(|error| self.invalid(SecretFile::RecoveryKey, error))?, saved.settings)))
    }

    /// Creates the folder, and keeps other processes from writing to it until the returned file is closed.
    pub fn lock(&self) -> Result<File, FolderError> {
        let failed = |source| self.failed(SecretFile::Lock, source);
        let storage_path = self.0.parent().expect("the folder is inside the storage path");
        fs::create_dir_all(storage_path).map_err(failed)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0).map_err(failed)?;
        sync_parent(&self.0).map_err(failed)?;

        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(self.path(SecretFile::Lock));
        let file = file.map_err(failed)?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::WouldBlock) => Err(FolderError::Locked(self.0.clone())),
            Err(TryLockError::Error(source)) => Err(failed(source)),
        }
    }

    /// Replaces the key and the settings.
    pub fn save(&self, key: &RecoveryKey, settings: &Settings) -> Result<(), FolderError> {
        let line = format!("{}\n", key.expose());
        if self.read(SecretFile::RecoveryKey).ok().as_ref() != Some(&line) {
            let outdated =
                [SecretFile::Settings, SecretFile::Authority, SecretFile::AdminToken, SecretFile::OperatorToken];
            for file in outdated.into_iter().filter(|file| self.path(*file).exists()) {
                fs::remove_file(self.path(file)).map_err(|source| self.failed(file, source))?;
            }
            self.write(SecretFile::RecoveryKey, &line)?;
        }

        let file = SettingsFile { format: FORMAT, settings: settings.clone() };
        self.write(SecretFile::Settings, &serde_json::to_string_pretty(&file).expect("settings are plain data"))
    }

    /// Creates those of the unchanging files that are missing. A restart therefore needs no free disk space.
    pub fn complete(&self, key: &RecoveryKey) -> Result<(), FolderError> {
        let files = [
            (SecretFile::Authority, certificate::of_authority(&key.pair)?),
            (SecretFile::NodeKey, KeyPair::generate()?.serialize_pem()),
            (SecretFile::AdminToken, key.admin_token() + "\n"),
            (SecretFile::OperatorToken, key.operator_token() + "\n"),
            (SecretFile::WebConfig, WEB_CONFIG.to_owned()),
            (SecretFile::EmptyConfig, String::new()),
        ];
        for (file, text) in files {
            if !self.path(file).exists() {
                self.write(file, &text)?;
            }
        }
        Ok(())
    }

    /// Replaces the node's certificate. The node's key stays, so that a reader never sees a pair that does not match.
    pub fn renew(
        &self,
        key: &RecoveryKey,
        request: &CertificateRequest,
        now_ms: TimestampMs,
    ) -> Result<(), FolderError> {
        let node = KeyPair::from_pem(&self.read(SecretFile::NodeKey)?);
        // The parser's error could quote the key.
        let node = node.map_err(|_| self.invalid(SecretFile::NodeKey, "delete it, and restart the node"))?;
        self.write(SecretFile::NodeCertificate, &certificate::of_node(&key.pair, &node, request, now_ms)?)
    }

    pub fn read(&self, file: SecretFile) -> Result<String, FolderError> {
        fs::read_to_string(self.path(file)).map_err(|source| self.failed(file, source))
    }

    pub fn write(&self, file: SecretFile, text: &str) -> Result<(), FolderError> {
        write_private(&self.path(file), text).map_err(|source| self.failed(file, source))
    }

    fn failed(&self, file: SecretFile, source: io::Error) -> FolderError {
        FolderError::Io { path: self.path(file), source }
    }

    fn invalid(&self, file: SecretFile, reason: impl ToString) -> FolderError {
        FolderError::Invalid { path: self.path(file), reason: reason.to_string() }
    }
}

/// Replaces a file atomically and durably by one that only its owner can read.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    // A file that is left over could have other permissions. If it cannot be removed, the next step fails.
    let _ = fs::remove_file(&temporary);

    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::join_token::JoinToken;

    /// No cluster has the key of this folder.
    #[test]
    fn a_folder_of_format_1_keeps_its_tokens() {
        let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/format-1");
        let folder = Folder::in_storage_path(&kept);
        let (key, settings) = folder.load().unwrap().unwrap();
        assert_eq!(settings.flags["object-store"], "s3://metrics/prod");
        assert_eq!(settings.detected_ip, Some(IpAddr::from([10, 0, 0, 2])));
        assert_eq!(folder.read(SecretFile::AdminToken).unwrap().trim(), key.admin_token());

        let token = JoinToken::parse(&fs::read_to_string(kept.join("join.token")).unwrap()).unwrap();
        assert_eq!(token.verify(&key, 0), Ok(()));
    }

    #[test]
    fn another_key_replaces_the_files_of_the_previous_one() {
        let storage = tempfile::tempdir().unwrap();
        let folder = Folder::in_storage_path(storage.path());
        assert_eq!(folder.load().unwrap(), None);
        let _lock = folder.lock().unwrap();
        assert!(matches!(folder.lock(), Err(FolderError::Locked(_))));

        let settings = Settings { detected_ip: Some(IpAddr::from([10, 0, 0, 1])), ..Settings::default() };
        for key in [RecoveryKey::generate().unwrap(), RecoveryKey::generate().unwrap()] {
            folder.save(&key, &settings).unwrap();
            folder.complete(&key).unwrap();
            assert_eq!(folder.read(SecretFile::AdminToken).unwrap().trim(), key.admin_token());
            assert_eq!(folder.load().unwrap(), Some((key, settings.clone())));
        }
    }
}
