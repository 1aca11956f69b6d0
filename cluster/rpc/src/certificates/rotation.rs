//! Tries new certificate files on the peers before they are used, because open connections would hide a lockout.
//!
//! Files that would cost a peer are applied in part: first their authorities are trusted beside the old ones, and then
//! their certificate is presented. Nodes that all get a new authority at once therefore move to it step by step.

use std::io;

use futures::future::join_all;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::rejections::Rejections;
use crate::tls::{ConnectionSecurity, Security, TlsError, TlsOptions};
use crate::{PeerMembership, Shared};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Decides which part of the files is applied.
pub(super) struct Rotation<'a> {
    pub(super) shared: &'a Shared,
    /// The files that were last applied in full. Peers that are down are assumed to have the same authorities.
    pub(super) loaded: &'a TlsOptions,
    pub(super) rejections: &'a Mutex<Rejections>,
}

/// How a peer takes the new files.
enum Reception {
    Accepts,
    /// It accepts only the certificates in use, or did so shortly before it went down.
    Rejects(TlsError),
    /// This node is locked out already, and must be able to load other files.
    RejectsBoth,
    IsDown(TlsError),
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
                attempts.push(self.try_on_peer(&candidate, options, address));
            }
        }

        let mut has_response = false;
        let mut untried = None;
        for reception in join_all(attempts).await {
            match reception {
                Reception::Accepts | Reception::RejectsBoth => has_response = true,
                Reception::Rejects(error) => return Err(error),
                Reception::IsDown(error) => untried = Some(error),
            }
        }

        untried.filter(|_| !has_response && self.changes_authority(options)).map_or(Ok(()), Err)
    }

    /// Returns whether the loaded files are still valid, and a node that has them could not talk to one with `options`.
    fn changes_authority(&self, options: &TlsOptions) -> bool {
        self.trusts(self.loaded, self.loaded)
            && !(self.trusts(self.loaded, options) && self.trusts(options, self.loaded))
    }

    /// Returns whether the certificate of `presenter` is valid now under the authorities of `verifier`.
    fn trusts(&self, verifier: &TlsOptions, presenter: &TlsOptions) -> bool {
        let mixed = Security::Mutual(TlsOptions { ca: verifier.ca.clone(), ..presenter.clone() });
        ConnectionSecurity::new(&mixed).is_ok_and(|it| it.verify(&self.shared.identity.address).is_ok())
    }

    /// Returns whether a peer that is down has rejected `options` recently. Expired files are not worth keeping for it.
    fn has_rejected(&self, address: &str, options: &TlsOptions) -> bool {
        let is_recent = self.rejections.lock().contains(address, options, self.shared.clock.monotonic());
        is_recent && self.trusts(self.loaded, self.loaded)
    }

    async fn try_on_peer(&self, candidate: &ConnectionSecurity, options: &TlsOptions, address: String) -> Reception {
        let Err(error) = self.handshake(candidate, &address).await else {
            self.rejections.lock().remove(&address, options);
            return Reception::Accepts;
        };
        let in_use = self.handshake(&self.shared.guard, &address).await;
        let lockout = TlsError::Lockout { address: address.clone(), reason: error.to_string() };
        match in_use {
            Ok(()) => {
                self.rejections.lock().insert(&address, options, self.shared.clock.monotonic());
                Reception::Rejects(lockout)
            }
            // This is the kind of all errors of TLS.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Reception::RejectsBoth,
            Err(_) if self.has_rejected(&address, options) => Reception::Rejects(lockout),
            Err(_) => Reception::IsDown(lockout),
        }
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
