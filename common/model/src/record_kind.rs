//! The first bytes of the commands in a partition's Raft log, and of their responses.
//!
//! Several crates define commands for the same log. Each takes its byte from here, so that a collision does not compile.
//! These bytes are stored and sent to other nodes: never change or reuse one. A new kind also needs a
//! [`Feature`](crate::Feature), because older nodes cannot apply it.

macro_rules! kinds {
    ($(#[$doc:meta])* $name:ident { $($(#[$kind_doc:meta])* $kind:ident = $byte:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum $name {
            $($(#[$kind_doc])* $kind = $byte,)*
        }

        impl $name {
            #[inline]
            pub fn from_byte(byte: u8) -> Option<Self> {
                match byte {
                    $($byte => Some(Self::$kind),)*
                    _ => None,
                }
            }

            /// Returns the kind that the first byte names, if there is such a byte and this release knows it.
            #[inline]
            pub fn of(bytes: &[u8]) -> Option<Self> {
                Self::from_byte(*bytes.first()?)
            }
        }
    };
}

kinds! {
    /// The first byte of a command. The store applies the kinds below 128 (`docs/format/append-record.md`).
    RecordKind {
        Append = 1,
        SealFloor = 2,
        DropCovered = 3,
        DeleteSeries = 4,
        /// An append with histograms.
        AppendMixed = 5,
        /// An append with start timestamps.
        AppendStarted = 6,
        /// A prefix of an append, with the settled time.
        AppendTimed = 7,
        /// A prefix of an append whose samples are deltas.
        AppendDelta = 8,
        /// A prefix of an append, with the memory ceiling for new series.
        AppendCeiling = 9,
        RemoveSeries = 10,
        /// A prefix of an append that is applied by the rules of protocol version 7.
        AppendVersion7 = 14,
        FreezeLate = 15,
        DropLate = 16,
        ReadReferenceTime = 17,
        DropTenant = 20,
        /// A prefix of an append whose samples are deltas with IDs.
        AppendIdentifiedDelta = 24,
        ChooseEnded = 30,
        ReleaseEnded = 31,
        /// A prefix like `AppendVersion7`, whose series limit does not count series that a staleness marker has ended.
        AppendActiveLimit = 32,
        /// A prefix of an append whose values are decimals.
        AppendDecimals = 33,
        /// A prefix of an append that creates the series of its fresh samples, and stores no sample.
        AppendSeriesOnly = 34,
        ReplaceSamples = 35,
        /// The state of a rule group (`docs/format/alert-state.md`).
        RuleState = 128,
        /// The position of a remote write destination (`docs/format/remote-write.md`).
        RemoteWritePosition = 129,
        /// A change of the Pushgateway's groups (`docs/format/pushed-metrics.md`).
        PushedMetrics = 130,
        /// The election of a Prometheus HA pair, or the progress of sources (`docs/format/ha-elections.md`).
        HaElection = 131,
        /// A change of the live series of a scrape target (`docs/format/series-lists.md`).
        SeriesList = 132,
        /// An append with the epoch by which it was routed (`docs/format/tenant-layouts.md`).
        Routed = 140,
        /// Raises the fence and lists the tenants (`docs/format/tenant-layouts.md`).
        Census = 141,
        /// A step of a tenant's deletion (`docs/format/tenant-deletion.md`).
        TenantDeletion = 142,
        /// An append with the epoch and the era by which it was routed (`docs/format/eras.md`).
        RoutedInEra = 143,
        /// Sets or removes the end of an era (`docs/format/eras.md`).
        EndEra = 144,
        /// Looks up the labels of series references (`docs/format/eras.md`).
        SeriesLabels = 145,
        /// Raises the deletion mark, or applies a deletion that is above it (`docs/format/shipped-wal.md`).
        DeletionMark = 150,
        /// Sets the end of an era, and then looks for samples beyond it (`docs/format/eras.md`).
        EndEraAndSearch = 151,
        /// Adds shipped objects to the ledger of chains (`docs/format/shipped-wal.md`).
        ChainLedger = 152,
        /// A record of a scrape, which is held until the scrape ends (`docs/format/whole-scrapes.md`).
        ScrapePart = 153,
        /// Applies all records of a scrape together (`docs/format/whole-scrapes.md`).
        ScrapeEnd = 154,
    }
}

kinds! {
    /// The first byte of a response from the store or from the fence before it. They share one table, because the sender
    /// of a command cannot know which of them responds.
    ResponseKind {
        Append = 1,
        Delete = 2,
        ReferenceTime = 3,
        /// The responses to the records of a scrape.
        Scrape = 4,
        /// A scrape was not applied, because some of its records are no longer held.
        ScrapeIncomplete = 249,
        /// An era was not ended, because the partition has samples beyond that end.
        HasLaterSamples = 250,
        /// An append was refused, because its router did not know the next era.
        EraEnded = 251,
        /// The tenants that a census has found.
        Tenants = 252,
        /// A command was refused, because its tenant is being deleted.
        TenantDeleted = 253,
        /// An append was refused, because it was routed by an outdated tenant registry.
        Fenced = 254,
        /// The store could not decode the command.
        Malformed = 255,
    }
}
