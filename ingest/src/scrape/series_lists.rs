//! The replicated lists of the live series of targets, by which any node can end the series that another has scraped.
//! `docs/adr/0056-series-lists.md` has the reasons, and `docs/format/series-lists.md` the encoding.
//!
//! A partition holds the lists of its targets (`table`), which change through its Raft log (`log`). A scrape loop keeps
//! the list of its target up to date (`tracker`). The lists that no loop continues are left to `scrape::orphans`.

mod handles;
mod log;
mod table;
mod tracker;

pub use log::ListLog;
pub(super) use log::commit;
pub use table::SeriesLists;
pub(super) use table::{Change, ListKey, SeriesList};
pub(super) use tracker::ListTracker;
