//! Discovers targets from DNS SRV, A, AAAA, MX and NS records.
//!
//! If a lookup fails, the name keeps the targets of its last successful lookup. If the name has no records, its targets
//! are removed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::{RData, RecordType};
use pharos_config::TargetGroup;
use pharos_config::discovery::{DnsRecordType, DnsSdConfig};
use pharos_model::{LabelSet, LabelSetBuilder};
use tracing::error;

use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::{DiscoveryMetrics, DiscoveryOptions};

/// Maximum number of concurrent lookups per configuration.
const LOOKUPS_AT_ONCE_MAX: usize = 16;

const NAME_LABEL: &str = "__meta_dns_name";
const SRV_TARGET_LABEL: &str = "__meta_dns_srv_record_target";
const SRV_PORT_LABEL: &str = "__meta_dns_srv_record_port";
const MX_TARGET_LABEL: &str = "__meta_dns_mx_record_target";
const NS_TARGET_LABEL: &str = "__meta_dns_ns_record_target";

pub(super) struct DnsDiscovery {
    config: DnsSdConfig,
    resolver: Option<TokioResolver>,
    metrics: DiscoveryMetrics,
    /// The result of the latest successful lookup of each name.
    groups: BTreeMap<String, TargetGroup>,
}

impl Poll for DnsDiscovery {
    type Config = DnsSdConfig;
    const NAME: &'static str = "dns";

    fn new(config: DnsSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let resolver = options.resolver.clone();
        let metrics = options.metrics.clone();
        Ok(Self { config, resolver, metrics, groups: BTreeMap::new() })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let lookups: Vec<_> = self.config.names.iter().map(|name| self.look_up(name)).collect();
        let responses: Vec<_> = futures::stream::iter(lookups).buffered(LOOKUPS_AT_ONCE_MAX).collect().await;
        for (name, response) in self.config.names.iter().zip(responses) {
            self.metrics.dns_lookups.inc();
            match response {
                Ok(group) => drop(self.groups.insert(name.clone(), group)),
                Err(error) => {
                    self.metrics.dns_lookup_failures.inc();
                    error!(name, error, "error refreshing DNS targets");
                }
            }
        }
        Ok(self.groups.values().cloned().collect())
    }

    fn is_complete(&self) -> bool {
        self.config.names.iter().all(|name| self.groups.contains_key(name))
    }

    fn interval(&self) -> Duration {
        self.config.refresh_interval.as_std()
    }
}

impl DnsDiscovery {
    async fn look_up(&self, name: &str) -> Result<TargetGroup, String> {
        let resolver = self.resolver.as_ref().ok_or("no DNS resolver is configured on this machine")?;
        let records = match resolver.lookup(name, self.record_type()).await {
            Ok(lookup) => lookup.answers().iter().map(|record| record.data.clone()).collect(),
            Err(error) if error.is_no_records_found() && !is_server_failure(&error) => Vec::new(),
            Err(error) => return Err(format!("could not resolve {name:?}: {error}")),
        };
        let mut group = TargetGroup { source: name.to_owned(), ..TargetGroup::default() };
        // DNS servers rotate records. Sorting by address keeps the target list stable.
        let mut targets: Vec<_> = records.iter().filter_map(|record| self.target(name, record)).collect();
        targets.sort();
        targets.dedup();
        (group.targets, group.target_labels) = targets.into_iter().unzip();
        Ok(group)
    }

    fn record_type(&self) -> RecordType {
        match self.config.record_type {
            DnsRecordType::Srv => RecordType::SRV,
            DnsRecordType::A => RecordType::A,
            DnsRecordType::Aaaa => RecordType::AAAA,
            DnsRecordType::Mx => RecordType::MX,
            DnsRecordType::Ns => RecordType::NS,
        }
    }

    /// Returns the address and labels of the target for a record, or `None` for a record of another type than
    /// requested, such as CNAME.
    fn target(&self, name: &str, record: &RData) -> Option<(String, LabelSet)> {
        let mut labels = LabelSetBuilder::default();
        let mut named = |label: &str, value: String| {
            labels.set(label, &value);
        };
        named(NAME_LABEL, name.to_owned());

        let (host, port) = match (self.config.record_type, record) {
            (DnsRecordType::Srv, RData::SRV(srv)) => {
                named(SRV_TARGET_LABEL, srv.target.to_utf8());
                named(SRV_PORT_LABEL, srv.port.to_string());
                (srv.target.to_utf8(), i64::from(srv.port))
            }
            (DnsRecordType::A, RData::A(a)) => (a.0.to_string(), self.config.port),
            (DnsRecordType::Aaaa, RData::AAAA(aaaa)) => (format!("[{}]", aaaa.0), self.config.port),
            (DnsRecordType::Mx, RData::MX(mx)) => {
                named(MX_TARGET_LABEL, mx.exchange.to_utf8());
                (mx.exchange.to_utf8(), self.config.port)
            }
            (DnsRecordType::Ns, RData::NS(ns)) => {
                named(NS_TARGET_LABEL, ns.0.to_utf8());
                (ns.0.to_utf8(), self.config.port)
            }
            _ => return None,
        };

        Some((format!("{}:{port}", host.trim_end_matches('.')), labels.build()))
    }
}

/// Returns whether a "no records" error was caused by a server failure rather than by an absence of records.
fn is_server_failure(error: &hickory_resolver::net::NetError) -> bool {
    use hickory_resolver::net::{DnsError, NetError};
    use hickory_resolver::proto::op::ResponseCode;
    match error {
        NetError::Dns(DnsError::NoRecordsFound(none)) => {
            !matches!(none.response_code, ResponseCode::NoError | ResponseCode::NXDomain)
        }
        _ => false,
    }
}
