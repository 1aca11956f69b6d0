//! The client for other nodes' join handlers. Each request uses a connection of its own.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::Network;
use super::connect::{Channel, open};
use super::executor::RunOn;
use super::introduction::Introduction;
use super::status::status_text;
use super::wire::Application;
use super::wire::door_client::DoorClient;

/// The reason why a probe or a join request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    #[error("{address} does not answer: {reason}")]
    Unreachable { address: String, reason: String },
    /// The peer rejected the request for this reason.
    #[error("{address} rejects this node: {reason}")]
    Refused { address: String, reason: String },
}

impl Network {
    /// Sends this node's introduction to `address` and returns the introduction of the node that listens there.
    pub async fn probe(&self, address: &str, me: &Introduction) -> Result<Introduction, ProbeError> {
        let spoken = (self.shared.identity.spoken)();
        let request = me.to_wire(spoken);
        let call = async move |mut join_handler: DoorClient<Channel>| join_handler.probe(request).await;
        let response = self.call_once(address, self.shared.options.connect_timeout, call).await?.into_inner();

        // A new node could not work in such a cluster. This is not final, because a starting member offers all versions.
        if me.cluster.is_none() && response.cluster.is_some() && response.protocol_min < spoken.oldest {
            let reason = format!("its cluster does not use protocol version {} yet: finish its upgrade", spoken.oldest);
            return Err(ProbeError::Unreachable { address: address.to_owned(), reason });
        }

        Introduction::from_wire(response, spoken).map_err(|theirs| ProbeError::Refused {
            address: address.to_owned(),
            reason: format!("it speaks protocol versions {theirs}, this node {spoken}: upgrade the older one"),
        })
    }

    /// Requests the cluster member at `address` to admit this node. If there is no response, the outcome is unknown.
    pub async fn request_join(
        &self,
        address: &str,
        me: &Introduction,
        details: Bytes,
        time_limit: Duration,
    ) -> Result<Bytes, ProbeError> {
        let application = Application { applicant: Some(me.to_wire((self.shared.identity.spoken)())), details };
        let call = async move |mut join_handler: DoorClient<Channel>| join_handler.admit(application).await;
        Ok(self.call_once(address, time_limit, call).await?.into_inner().details)
    }

    async fn call_once<A>(
        &self,
        address: &str,
        time_limit: Duration,
        request: impl AsyncFnOnce(DoorClient<Channel>) -> Result<A, Status>,
    ) -> Result<A, ProbeError> {
        let silent = |reason: String| ProbeError::Unreachable { address: address.to_owned(), reason };
        let conversation = async {
            let opened = open(&self.shared, address, RunOn::OwnTask).await.map_err(silent)?;
            let response = request(DoorClient::new(opened.channel));
            tokio::select! {
                biased;
                response = response => response.map_err(|status| probe_error(address, &status)),
                reason = opened.driver => Err(silent(reason)),
            }
        };
        let response = timeout(time_limit, conversation).await;
        response.unwrap_or_else(|_| Err(silent(format!("no answer within {time_limit:?}"))))
    }
}

fn probe_error(address: &str, status: &Status) -> ProbeError {
    let address = address.to_owned();
    match status.code() {
        Code::Aborted | Code::PermissionDenied | Code::InvalidArgument => {
            ProbeError::Refused { address, reason: status.message().to_owned() }
        }
        _ => ProbeError::Unreachable { address, reason: status_text(status) },
    }
}
