//! The features that nodes may use only once all members of the cluster understand them. The table lists only what the
//! previous release lacks, so each release deletes the earlier entries together with their checks. A test in `pharos-rpc`
//! compares it with `docs/format/wire.md`.

macro_rules! features {
    ($($(#[$doc:meta])* $feature:ident = $version:literal,)*) => {
        /// A message, a record or a rule that nodes of older protocol versions do not know.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $feature,)*
        }

        impl Feature {
            pub const ALL: &[Self] = &[$(Self::$feature),*];

            /// Returns the protocol version that introduced the feature.
            #[inline]
            pub const fn since(self) -> u32 {
                match self {
                    $(Self::$feature => $version,)*
                }
            }

            /// Returns whether a protocol version includes the feature.
            #[inline]
            pub const fn is_in(self, protocol: u32) -> bool {
                protocol >= self.since()
            }
        }
    };
}

features! {
    /// Sources record the names of rules that they push, and are late in comparison with each other. Backfill jobs name
    /// what they remove or leave wrong.
    RepairEvidence = 11,
    /// Nodes evaluate the rule files among the documents, and give each other their metrics.
    SharedRules = 11,
    /// A request for the status of rules may name the groups and rules that it needs.
    RuleSelection = 11,
    /// Documents select tenants by patterns and by a label, and an index lookup lists the tenants.
    TenantPatterns = 11,
    /// The versions of documents name their authors.
    DocumentAuthors = 11,
    /// An uploaded rule group that reads other tenants names its author.
    RuleAuthors = 11,
}
