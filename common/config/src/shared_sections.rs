//! Decoding for the sections that `alertmanager.yml` shares with `prometheus.yml`.

use std::borrow::Cow;

use pharos_yaml::Node;
use pharos_yaml::decode::{Abort, Decode, Decoded, Decoder};

use crate::Secret;
use crate::http::{HeaderValues, HttpClientConfig, TlsConfig};
use crate::remote_auth::SigV4Config;

macro_rules! shared {
    ($($section:ty as $go:literal),*) => {$(
        impl Decode for $section {
            fn type_name() -> Cow<'static, str> {
                $go.into()
            }

            fn decode(_: &mut Decoder, node: &Node<'_>) -> Decoded<Self> {
                pharos_yaml::deserialize(node).map_err(|problem| Abort(format!("line {}: {}", problem.position.0, problem.message)))
            }
        }
    )*};
}

shared! {
    HttpClientConfig as "config.plain",
    TlsConfig as "config.plain",
    HeaderValues as "config.Header",
    SigV4Config as "sigv4.plain",
    Secret as "config.plain"
}
