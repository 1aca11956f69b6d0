//! The `tracing` section. It is parsed and validated so that existing files load, but it has no effect.

use std::collections::BTreeMap;
use std::time::Duration;

use super::block::{Check, block, reject};
use super::http::{HeaderValues, TlsConfig};

block! {
    pub struct Tracing as "tracing.plain" {
        /// `grpc` or `http`.
        client_type: String = "grpc",
        endpoint: String,
        sampling_fraction: f64,
        insecure: bool,
        tls_config: Option<TlsConfig>,
        headers: BTreeMap<String, HeaderValues>,
        compression: String,
        timeout: Duration,
    }
}

impl Check for Tracing {
    fn check(&mut self) -> Result<(), String> {
        if !matches!(&*self.client_type, "http" | "grpc") {
            let found = &self.client_type;
            return Err(format!("expected tracing client type to be to be http or grpc, but got {found}"));
        }
        reject(self.endpoint.is_empty(), "tracing endpoint must be set")?;
        if !matches!(&*self.compression, "" | "gzip") {
            return Err(format!("invalid compression type {} provided, valid options: gzip", self.compression));
        }
        Ok(())
    }
}
