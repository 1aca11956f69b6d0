//! The numbers of the methods above Raft. They are in one enum so that a collision does not compile. Never change or
//! reuse one.

use pharos_rpc::peers::Method;

macro_rules! methods {
    ($($method:ident = $number:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u16)]
        pub enum PeerMethod {
            $($method = $number,)*
        }

        impl PeerMethod {
            pub(super) const ALL: &[Self] = &[$(Self::$method),*];
        }
    };
}

methods! {
    Worker = 256,
    Fragment = 257,
    Find = 258,
    Delete = 259,
    Targets = 260,
    Config = 261,
    Rules = 262,
    Alerts = 263,
    ActiveQueries = 264,
    Import = 265,
    PushedMetrics = 266,
    Repair = 267,
    MemoryReport = 268,
    SeriesLookup = 269,
    Inputs = 270,
    Shipping = 272,
    Alerting = 276,
    Rates = 277,
    FileSizes = 278,
    Metrics = 283,
    TenantRules = 288,
    TenantAlerts = 289,
    CountSeries = 296,
    Usage = 297,
    DropTenant = 298,
    BackgroundFragment = 320,
    RuleFragment = 321,
    CopyHead = 336,
    SentBefore = 337,
    Manifest = 338,
    ReplicaProgress = 339,
    Emergency = 345,
    Replace = 350,
}

impl PeerMethod {
    pub(super) const fn number(self) -> Method {
        Method(self as u16)
    }
}
