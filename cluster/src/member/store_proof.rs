//! Decides whether a node that asks to join uses the cluster's object store.
//!
//! A node with another store would exit only after it had got a vote and a copy of the metadata, which has secrets.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// What a node has found in its object store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreProof {
    /// The random mark with which a cluster has claimed the store.
    Mark(String),
    Unclaimed,
    /// The reason why the store cannot be read.
    Unreadable(String),
}

pub type ReadStoreProof = Arc<dyn Fn() -> BoxFuture<'static, StoreProof> + Send + Sync>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Admit,
    OtherStore,
    /// The node has to ask again, for this reason.
    Later(String),
}

/// `mark` is the one in the metadata, which a cluster lacks until it has been formed or restored.
pub(super) fn judge(proof: &StoreProof, mark: Option<&str>, is_own_store_failing: bool) -> Verdict {
    match (proof, mark) {
        (_, None) => Verdict::Admit,
        (StoreProof::Mark(found), Some(mark)) if found == mark => Verdict::Admit,
        (StoreProof::Mark(_) | StoreProof::Unclaimed, Some(_)) => Verdict::OtherStore,
        // An outage of the bucket must not keep a cluster from replacing a node, or a query node from restarting.
        (StoreProof::Unreadable(_), Some(_)) if is_own_store_failing => Verdict::Admit,
        (StoreProof::Unreadable(reason), Some(_)) => {
            Verdict::Later(format!("the new node cannot read its object store, although the cluster can: {reason}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_admitted_if_it_has_the_mark_or_nobody_can_read_it() {
        let unreadable = StoreProof::Unreadable("timeout".to_owned());
        assert_eq!(judge(&StoreProof::Mark("a".to_owned()), Some("a"), false), Verdict::Admit);
        assert_eq!(judge(&StoreProof::Unclaimed, None, false), Verdict::Admit);
        assert_eq!(judge(&unreadable, Some("a"), true), Verdict::Admit);
        assert!(matches!(judge(&unreadable, Some("a"), false), Verdict::Later(reason) if reason.ends_with("timeout")));

        for is_failing in [false, true] {
            assert_eq!(judge(&StoreProof::Mark("b".to_owned()), Some("a"), is_failing), Verdict::OtherStore);
            assert_eq!(judge(&StoreProof::Unclaimed, Some("a"), is_failing), Verdict::OtherStore);
        }
    }
}
