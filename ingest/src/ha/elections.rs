//! The replicated state of the pairs and the sources whose home is one partition. `docs/format/ha-elections.md` describes
//! its encoding.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use pharos_model::{RecordKind, TenantId, TimestampMs};
use prost::Message;

use super::pair::{Claim, Pair};
use super::sources::{SourceReport, Sources};

/// Maximum number of pairs of all tenants in one partition.
const PAIRS_MAX: usize = 20_000;
/// The same for sources.
const SOURCES_MAX: usize = 50_000;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(string, tag = "1")]
    pub tenant: String,
    /// Without a claim or a command, the record only reads all pairs of the tenant.
    #[prost(message, optional, tag = "2")]
    pub claim: Option<Claim>,
    #[prost(message, optional, tag = "3")]
    pub sources: Option<SourceCommand>,
}

/// An empty command only reads the sources of the tenant.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SourceCommand {
    #[prost(message, optional, tag = "1")]
    pub report: Option<SourceReport>,
    #[prost(string, optional, tag = "2")]
    pub forgotten: Option<String>,
    /// The time at which a repair began that has ended now.
    #[prost(int64, optional, tag = "3")]
    pub repaired: Option<TimestampMs>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Response {
    #[prost(btree_map = "string, message", tag = "1")]
    pub pairs: BTreeMap<String, Pair>,
    #[prost(bool, tag = "2")]
    pub is_failover: bool,
    /// The reason why there is no room for a new pair.
    #[prost(string, optional, tag = "3")]
    pub refusal: Option<String>,
    #[prost(message, optional, tag = "4")]
    pub sources: Option<Sources>,
}

#[derive(Clone, PartialEq, Message)]
struct State {
    #[prost(btree_map = "string, message", tag = "1")]
    tenants: BTreeMap<String, Tenant>,
}

#[derive(Clone, PartialEq, Message)]
struct Tenant {
    #[prost(btree_map = "string, message", tag = "1")]
    pairs: BTreeMap<String, Pair>,
    #[prost(message, optional, tag = "2")]
    sources: Option<Sources>,
}

/// The elections in one replica of a partition.
#[derive(Debug, Default)]
pub struct Elections(Mutex<State>);

impl Record {
    pub(super) fn to_command(&self) -> Vec<u8> {
        [vec![RecordKind::HaElection as u8], self.encode_to_vec()].concat()
    }
}

impl Elections {
    /// Applies a record and returns the response. A malformed record changes nothing and gets an empty response.
    pub fn apply(&self, command: &[u8]) -> Vec<u8> {
        let Some(Ok(Record { tenant, claim, sources })) = command.get(1..).map(Record::decode) else {
            return Vec::new();
        };
        let mut state = self.0.lock();
        let response = match (claim, sources) {
            (Some(claim), _) => state.claim(tenant, claim),
            (None, Some(command)) => Response { sources: state.change_sources(tenant, command), ..Response::default() },
            (None, None) => {
                let pairs = state.tenants.get(&tenant).map(|tenant| tenant.pairs.clone()).unwrap_or_default();
                Response { pairs, ..Response::default() }
            }
        };
        response.encode_to_vec()
    }

    /// Returns the sources of all tenants that have any, as applied on this replica.
    pub fn sources(&self) -> Vec<(TenantId, Sources)> {
        let of_tenant = |(name, tenant): (&String, &Tenant)| Some((TenantId::new(name).ok()?, tenant.sources.clone()?));
        self.0.lock().tenants.iter().filter_map(of_tenant).collect()
    }

    /// Removes the pairs and the sources of a deleted tenant. All replicas must call it at the same position of the log.
    pub fn drop_tenant(&self, tenant: &TenantId) {
        self.0.lock().tenants.remove(tenant.as_str());
    }

    /// Encodes the state. The result is empty if there are no pairs and no sources.
    pub fn encode(&self) -> Vec<u8> {
        self.0.lock().encode_to_vec()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        State::decode(bytes).map(|state| Self(Mutex::new(state)))
    }

    pub fn replace(&self, other: Self) {
        *self.0.lock() = other.0.into_inner();
    }
}

impl State {
    fn claim(&mut self, tenant: String, claim: Claim) -> Response {
        if let Some(pair) = self.tenants.get_mut(&tenant).and_then(|tenant| tenant.pairs.get_mut(&claim.cluster)) {
            let is_failover = pair.apply(&claim);
            return Response { pairs: [(claim.cluster, pair.clone())].into(), is_failover, ..Response::default() };
        }
        if let Err(refusal) = self.make_room(&tenant, &claim) {
            return Response { refusal: Some(refusal), ..Response::default() };
        }
        let pair = Pair::new(&claim);
        self.tenants.entry(tenant).or_default().pairs.insert(claim.cluster.clone(), pair.clone());
        Response { pairs: [(claim.cluster, pair)].into(), ..Response::default() }
    }

    /// Expired pairs are removed only when their room is needed, because their servers may return with a backlog.
    fn make_room(&mut self, name: &str, claim: &Claim) -> Result<(), String> {
        let max = claim.clusters_max;
        let is_full = |tenant: &Tenant| max > 0 && tenant.pairs.len() as u64 >= max;
        let expire = |tenant: &mut Tenant| tenant.pairs.retain(|_, pair| !pair.has_expired(claim.now_ms));

        if let Some(tenant) = self.tenants.get_mut(name).filter(|tenant| is_full(tenant)) {
            expire(tenant);
            if is_full(tenant) {
                let count = tenant.pairs.len();
                return Err(format!(
                    "tenant {name} exceeds the limit ha_max_clusters of limits.yml: it allows {max}, and {count} are in use"
                ));
            }
        }

        if self.is_full() {
            self.tenants.values_mut().for_each(expire);
            self.tenants.retain(|_, tenant| !tenant.pairs.is_empty() || tenant.sources.is_some());
            if self.is_full() {
                return Err(format!("the partition of tenant {name} has reached its limit of {PAIRS_MAX} HA clusters"));
            }
        }

        Ok(())
    }

    /// Returns the sources of the tenant after the command.
    fn change_sources(&mut self, tenant: String, command: SourceCommand) -> Option<Sources> {
        let all = self.tenants.values().filter_map(|tenant| tenant.sources.as_ref());
        let room = SOURCES_MAX.saturating_sub(all.map(|sources| sources.by_name.len()).sum());

        // Only samples create the state, so that it does not return after the deletion of its tenant.
        let sources = if command.report.as_ref().is_some_and(SourceReport::has_samples) {
            self.tenants.entry(tenant).or_default().sources.get_or_insert_default()
        } else {
            self.tenants.get_mut(&tenant)?.sources.as_mut()?
        };

        if let Some(report) = command.report {
            sources.apply(report, room);
        }
        if let Some(name) = command.forgotten {
            sources.by_name.remove(&name);
        }
        if let Some(began_ms) = command.repaired {
            sources.end_repair(began_ms);
        }
        Some(sources.clone())
    }

    fn is_full(&self) -> bool {
        self.tenants.values().map(|tenant| tenant.pairs.len()).sum::<usize>() >= PAIRS_MAX
    }
}
