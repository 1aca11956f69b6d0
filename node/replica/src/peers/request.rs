//! Ties the type of a request to its method, its response and its encoding, so that both ends agree on them.

use bytes::Bytes;
use pharos_rpc::peers::CallError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::method::PeerMethod;

/// A request to another node. [`peer_request!`](crate::peer_request) implements it.
pub trait PeerRequest: Message {
    const METHOD: PeerMethod;
    /// One of the types in [`kind`].
    type Kind;
    type Response: Message;
}

/// The ways in which a request and its response travel.
pub mod kind {
    /// Both are small.
    #[derive(Debug)]
    pub enum Call {}

    /// The response is small. The request is sent as a call if it is small too, and otherwise in pieces.
    #[derive(Debug)]
    pub enum CallOrUpload {}

    /// The request is the header of a large body, and the response is small.
    #[derive(Debug)]
    pub enum Upload {}

    /// The request is small, and the response arrives in pieces.
    #[derive(Debug)]
    pub enum Download {}
}

/// A request or a response. Types that serde can encode are sent as JSON.
pub trait Message: Sized + Send + Sync + 'static {
    fn to_bytes(&self) -> Bytes;

    fn from_bytes(bytes: Bytes) -> Result<Self, CallError>;
}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Message for T {
    fn to_bytes(&self) -> Bytes {
        Bytes::from(serde_json::to_vec(self).expect("texts, numbers and lists of them always have a JSON form"))
    }

    fn from_bytes(bytes: Bytes) -> Result<Self, CallError> {
        serde_json::from_slice(&bytes).map_err(|error| rejected(format!("cannot decode a message: {error}")))
    }
}

/// Implements [`PeerRequest`], as in `peer_request!(DeleteRequest: Call(Delete) -> DeleteResponse)`.
#[macro_export]
macro_rules! peer_request {
    ($request:ty: $kind:ident($method:ident) -> $response:ty) => {
        impl $crate::peers::PeerRequest for $request {
            const METHOD: $crate::peers::PeerMethod = $crate::peers::PeerMethod::$method;
            type Kind = $crate::peers::kind::$kind;
            type Response = $response;
        }
    };
}

/// Implements [`Message`] for a struct that wraps `Bytes`, which are sent as they are.
#[macro_export]
macro_rules! raw_message {
    ($message:ty) => {
        impl $crate::peers::Message for $message {
            fn to_bytes(&self) -> ::bytes::Bytes {
                self.0.clone()
            }

            fn from_bytes(bytes: ::bytes::Bytes) -> Result<Self, ::pharos_rpc::peers::CallError> {
                Ok(Self(bytes))
            }
        }
    };
}

/// Implements [`Message`] for a unit struct that is sent as no bytes. As JSON, it would be `null`.
#[macro_export]
macro_rules! empty_message {
    ($message:ty) => {
        impl $crate::peers::Message for $message {
            fn to_bytes(&self) -> ::bytes::Bytes {
                ::bytes::Bytes::new()
            }

            fn from_bytes(_: ::bytes::Bytes) -> Result<Self, ::pharos_rpc::peers::CallError> {
                Ok(Self)
            }
        }
    };
}

/// A response that its users encode themselves.
#[derive(Clone, Debug)]
pub struct Raw(pub Bytes);
raw_message!(Raw);

/// A response without content.
#[derive(Debug)]
pub struct Empty;
empty_message!(Empty);

pub fn rejected(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}
