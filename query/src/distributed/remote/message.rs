//! The requests that open a stream, and their wire encoding.

use pharos_model::ReadScope;

use crate::distributed::bundle::Bundle;
use crate::distributed::channel::RunRequest;
use crate::distributed::fragment::Settings;
use crate::source::ReadUnit;
use crate::table_scan::TableScan;
use crate::wire::{wire_enum, wire_struct};

#[derive(Debug)]
pub(super) enum Request {
    Scan(ScanRequest),
    Run(RunRequest),
    Bundle(Bundle),
}

/// A request to read some partitions of a SQL table.
#[derive(Debug)]
pub(super) struct ScanRequest {
    pub settings: Settings,
    pub scope: Option<ReadScope>,
    pub scan: TableScan,
    pub units: Vec<ReadUnit>,
}

// Tags 0 and 1 are retired.
wire_enum!(Request { 2 = Scan(scan), 3 = Run(run), 4 = Bundle(bundle) });
wire_struct!(ScanRequest { settings, scope, scan, units });

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::WireFormat;

    proptest! {
        #[test]
        fn any_bytes_are_a_request_or_an_error(tag in 2..=4_u8, rest in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(request) = Request::from_bytes(&[vec![tag], rest].concat()) {
                prop_assert_eq!(request.to_bytes()[0], tag);
            }
        }
    }
}
