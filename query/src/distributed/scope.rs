//! The wire format of a query's scope, and of what it has fetched. Added in protocol version 7.

use pharos_model::scope::{FetchLimit, ReadLimits, ReadScope, TenantScope};

use crate::fetch_limits::{FetchLimitError, Fetched};
use crate::wire::{WireError, WireFormat, wire_enum, wire_struct};

wire_struct!(TenantScope { tenant, matchers });
wire_struct!(ReadLimits { series_max, chunk_bytes_max, oldest_ms });
wire_struct!(Fetched { series, chunk_bytes });
wire_struct!(FetchLimitError { limit, max, used });
wire_enum!(FetchLimit { 0 = Series, 1 = ChunkBytes });

impl WireFormat for ReadScope {
    fn encode(&self, out: &mut Vec<u8>) {
        self.tenants().to_vec().encode(out);
        self.limits.encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let invalid = || WireError::Invalid { kind: "scope", reason: "not a valid list of tenants".into() };
        let mut scope = Self::new(WireFormat::decode(bytes)?).ok_or_else(invalid)?;
        scope.limits = WireFormat::decode(bytes)?;
        Ok(scope)
    }
}
