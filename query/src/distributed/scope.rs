//! The wire format of a query's scope, and of what it has fetched.

use pharos_model::TimestampMs;
use pharos_model::scope::{FetchLimit, ReadLimits, ReadScope, TenantScope};

use crate::fetch_limits::{FetchLimitError, Fetched};
use crate::wire::{WireError, WireFormat, wire_enum, wire_struct};

wire_struct!(TenantScope { tenant, matchers });
wire_struct!(ReadLimits { series_max, chunk_bytes_max });
wire_struct!(Fetched { series, chunk_bytes });
wire_struct!(FetchLimitError { limit, max, used });
wire_enum!(FetchLimit { 0 = Series, 1 = ChunkBytes });

/// The tenants usually share one oldest time. An empty list before them announces that each has its own.
impl WireFormat for ReadScope {
    fn encode(&self, out: &mut Vec<u8>) {
        let oldest_ms: Vec<_> = self.tenants().iter().map(|part| self.oldest_ms.get(&part.tenant).copied()).collect();
        let is_shared = oldest_ms.iter().all(|it| *it == oldest_ms[0]);
        if !is_shared {
            Vec::<TenantScope>::new().encode(out);
        }
        self.tenants().to_vec().encode(out);
        self.limits.encode(out);
        if is_shared { oldest_ms[0].encode(out) } else { oldest_ms.encode(out) }
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let invalid = || WireError::Invalid { kind: "scope", reason: "not a valid list of tenants".into() };
        let first = Vec::<TenantScope>::decode(bytes)?;
        let is_shared = !first.is_empty();
        let mut scope = Self::new(if is_shared { first } else { WireFormat::decode(bytes)? }).ok_or_else(invalid)?;
        scope.limits = WireFormat::decode(bytes)?;
        let count = scope.tenants().len();
        let oldest_ms: Vec<Option<TimestampMs>> =
            if is_shared { vec![WireFormat::decode(bytes)?; count] } else { WireFormat::decode(bytes)? };
        if oldest_ms.len() != count {
            return Err(invalid());
        }
        scope.oldest_ms =
            scope.tenants().iter().zip(oldest_ms).filter_map(|(part, ms)| Some((part.tenant.clone(), ms?))).collect();
        Ok(scope)
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::TenantId;

    use super::*;

    #[test]
    fn equal_lookbacks_are_encoded_once_and_different_ones_round_trip() {
        let [a, b] = ["a", "b"].map(|name| TenantId::new(name).unwrap());
        let mut scope = ReadScope::new(vec![a.clone().into(), b.clone().into()]).unwrap();
        scope.oldest_ms.insert(b, 5);
        assert_eq!(ReadScope::from_bytes(&scope.to_bytes()).unwrap(), scope);
        scope.oldest_ms.insert(a, 5);
        let kept = [scope.tenants().to_vec().to_bytes(), scope.limits.to_bytes(), Some(5_i64).to_bytes()].concat();
        assert_eq!(scope.to_bytes(), kept);
        assert_eq!(ReadScope::from_bytes(&kept).unwrap(), scope);
    }
}
