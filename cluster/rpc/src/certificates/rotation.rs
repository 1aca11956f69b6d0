//! Tries new certificate files on the peers before they are used, because open connections would hide a lockout.
//!
//! Files that would cost a peer are applied in part: first their authorities are trusted beside the old ones, and then
//! their certificate is presented. Nodes that all get a new authority at once therefore move to it step by step.

use std::collections::BTreeSet;
use std::io;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::tls::{ConnectionSecurity, Security, TlsError, TlsOptions};
use crate::{PeerMembership, Shared};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Decides which part of the files is applied.
pub(super) struct Rotation<'a> {
    pub(super) shared: &'a Shared,
    /// The addresses of the peers that have rejected these files. One that is down would probably still do so.
    pub(super) rejecting: &'a Mutex<BTreeSet<String>>,
}

impl Rotation<'_> {
    /// Moves `in_use` as far towards `wanted` as the peers allow. Fails unless it gets there.
    pub(super) async fn rotate(&self, in_use: &mut TlsOptions, wanted: TlsOptions) -> Result<(), TlsError> {
        let outcome = self.try_on_peers(&wanted).await;
        let next = match outcome {
            Ok(()) => wanted,
            Err(TlsError::Lockout { .. }) => self.intermediate_step(in_use, wanted).await,
            Err(_) => return outcome,
        };
        self.shared.guard.replace(&next, &self.shared.identity.address)?;
        *in_use = next;
        outcome
    }

    async fn intermediate_step(&self, in_use: &TlsOptions, wanted: TlsOptions) -> TlsOptions {
        let mut ca = in_use.ca.clone();
        if !ca.windows(wanted.ca.len()).any(|part| part == wanted.ca) {
            ca.push(b'\n');
            ca.extend(&wanted.ca);
        }
        let presenting = TlsOptions { ca, ..wanted };
        match self.try_on_peers(&presenting).await {
            Ok(()) => presenting,
            Err(_) => TlsOptions { ca: presenting.ca, ..in_use.clone() },
        }
    }

    /// Fails if `options` are invalid, or if they fail with a peer with which the certificates in use work.
    async fn try_on_peers(&self, options: &TlsOptions) -> Result<(), TlsError> {
        let candidate = ConnectionSecurity::new(&Security::Mutual(options.clone()))?;
        candidate.verify(&self.shared.identity.address)?;
        let nodes: Vec<_> = self.shared.links.lock().keys().copied().collect();
        let mut attempts = Vec::new();
        for node in nodes {
            if let PeerMembership::Member { address } = (self.shared.members)(node) {
                attempts.push(self.try_on_peer(&candidate, address));
            }
        }
        join_all(attempts).await.into_iter().collect()
    }

    async fn try_on_peer(&self, candidate: &ConnectionSecurity, address: String) -> Result<(), TlsError> {
        let Err(error) = self.handshake(candidate, &address).await else { return Ok(()) };
        let is_lost = match self.handshake(&self.shared.guard, &address).await {
            Ok(()) => true,
            // The peer is down, or this node is locked out already and must be able to load other files.
            Err(_) => self.rejecting.lock().contains(&address),
        };
        if is_lost {
            self.rejecting.lock().insert(address.clone());
            return Err(TlsError::Lockout { address, reason: error.to_string() });
        }
        Ok(())
    }

    async fn handshake(&self, security: &ConnectionSecurity, address: &str) -> io::Result<()> {
        let connecting = async {
            let mut io = security.secure_outgoing(self.shared.transport.connect(address).await?, address).await?;
            // With TLS 1.3, only the server's first data shows that it has accepted the client's certificate.
            io.write_all(HTTP2_PREFACE).await?;
            io.flush().await?;
            io.read_u8().await.map(drop)
        };
        timeout(self.shared.options.connect_timeout, Box::pin(connecting)).await?
    }
}
