//! Fuzzes the messages of distributed queries. Any request for a fragment, and any response to one, is either decoded
//! or rejected, and a decoded message survives a round trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pharos_query::testing::read_part;

fuzz_target!(|input: &[u8]| {
    read_part(input);
});
