//! The identifier of a cluster node.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The permanent ID of a cluster node, chosen at random when its storage directory is created. It is displayed as 16
/// hexadecimal digits, and encoded as a number in JSON, in messages and on disk.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<u64> for NodeId {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

/// Parses hexadecimal digits. Fewer than 16 digits are accepted.
impl FromStr for NodeId {
    type Err = ParseIntError;

    fn from_str(digits: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(digits, 16).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_see_hexadecimal_digits_and_read_them_back() {
        let node = NodeId(0xab12);
        assert_eq!(node.to_string(), "000000000000ab12");
        assert_eq!(format!("{node:?}"), "000000000000ab12");
        assert_eq!("000000000000ab12".parse::<NodeId>(), Ok(node));
        assert!("node-a".parse::<NodeId>().is_err());
    }
}
