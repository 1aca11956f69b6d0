//! The session actions of Flight, with which the JDBC driver selects a catalog. There is only one catalog and one schema,
//! so nothing needs to be remembered. `arrow_flight` lacks these messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::sql::information_schema::{CATALOG, SCHEMA};

pub(super) const SET_OPTIONS: &str = "SetSessionOptions";
pub(super) const CLOSE: &str = "CloseSession";
const INVALID_NAME: i32 = 1;
const INVALID_VALUE: i32 = 2;
const CLOSED: i32 = 1;

/// A `SetSessionOptionsRequest`.
#[derive(Message)]
struct Options {
    #[prost(btree_map = "string, message", tag = "1")]
    by_name: BTreeMap<String, OptionValue>,
}

/// A `SessionOptionValue`, of which only strings are read.
#[derive(PartialEq, Message)]
struct OptionValue {
    #[prost(string, tag = "1")]
    text: String,
}

/// A `SetSessionOptionsResult`.
#[derive(Message)]
struct Errors {
    #[prost(btree_map = "string, message", tag = "1")]
    by_name: BTreeMap<String, Outcome>,
}

/// The error of an option, or a `CloseSessionResult`.
#[derive(PartialEq, Message)]
struct Outcome {
    #[prost(int32, tag = "1")]
    code: i32,
}

pub(super) fn set_options(body: Bytes) -> Result<Vec<u8>, DecodeError> {
    let error = |(name, value): (String, OptionValue)| {
        let code = match (name.as_str(), value.text.as_str()) {
            ("catalog", CATALOG) | ("schema", SCHEMA) => return None,
            ("catalog" | "schema", _) => INVALID_VALUE,
            _ => INVALID_NAME,
        };
        Some((name, Outcome { code }))
    };
    Ok(Errors { by_name: Options::decode(body)?.by_name.into_iter().filter_map(error).collect() }.encode_to_vec())
}

pub(super) fn close() -> Vec<u8> {
    Outcome { code: CLOSED }.encode_to_vec()
}
