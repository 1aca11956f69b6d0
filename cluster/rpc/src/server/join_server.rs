//! The gRPC adapter for the [`JoinHandler`](crate::introduction::JoinHandler).

use std::sync::Arc;

use pharos_model::NodeId;
use tonic::{Request, Response, Status};

use super::ServerState;
use super::caller::ConnectionPeer;
use crate::identity::{AuthError, PeerMembership, check_certificate};
use crate::introduction::Introduction;
use crate::status::{invalid_argument, permission_denied, rejected};
use crate::wire;
use crate::wire::door_server::Door as JoinService;

pub(super) struct JoinServer {
    pub(super) state: Arc<ServerState>,
    pub(super) connection_peer: Arc<ConnectionPeer>,
}

impl JoinServer {
    /// Runs the checks that are possible for a non-member: the protocol versions, and that the certificate matches the
    /// claimed address.
    fn identify(&self, introduction: wire::Introduction) -> Result<Introduction, AuthError> {
        let identity = &self.state.shared.identity;
        let caller = NodeId(introduction.node);
        let ours = (identity.spoken)();
        let introduction = Introduction::from_wire(introduction, ours).map_err(|theirs| AuthError::Protocol {
            caller,
            theirs,
            here: identity.node,
            ours,
        })?;
        check_certificate(self.connection_peer.certificate.as_ref(), caller, &introduction.address)?;
        Ok(introduction)
    }

    fn rejected(&self, rejection: &AuthError) -> Status {
        self.state.shared.metrics.rejected.with_label_values(&[rejection.label()]).inc();
        permission_denied(rejection)
    }
}

#[tonic::async_trait]
impl JoinService for JoinServer {
    /// Returns this node's introduction. Removed nodes get a response too, which is how they learn of their removal.
    async fn probe(&self, request: Request<wire::Introduction>) -> Result<Response<wire::Introduction>, Status> {
        let caller = self.identify(request.into_inner()).map_err(|rejection| self.rejected(&rejection))?;
        self.state.join_handler.probed_by(caller);
        Ok(Response::new(self.state.join_handler.introduction().to_wire((self.state.shared.identity.spoken)())))
    }

    async fn admit(&self, request: Request<wire::Application>) -> Result<Response<wire::Admission>, Status> {
        let wire::Application { applicant, details } = request.into_inner();
        let applicant = applicant.ok_or_else(|| invalid_argument("the join request has no introduction"))?;
        let applicant = self.identify(applicant).map_err(|rejection| self.rejected(&rejection))?;
        let caller = applicant.node;
        if (self.state.shared.members)(caller) == PeerMembership::Removed {
            return Err(self.rejected(&AuthError::Removed { caller }));
        }
        let identity = &self.state.shared.identity;
        if applicant.name != identity.cluster {
            return Err(self.rejected(&AuthError::Cluster {
                ours: identity.cluster.clone(),
                theirs: applicant.name,
                here: identity.node,
            }));
        }
        let admitted = self.state.join_handler.handle_join(applicant, details).await;
        admitted.map(|details| Response::new(wire::Admission { details })).map_err(|error| rejected(&error))
    }
}
