//! Charges the memory that a request takes beyond its body to the budget that all request bodies share.

use std::fmt;
use std::sync::Arc;

use super::WriteError;

/// Amounts are collected up to this size before they are charged, so that a typical request rarely touches the budget.
const STEP_BYTES: usize = 256 << 10;

type Reserve = dyn Fn(usize) -> Result<(), WriteError> + Send + Sync;

/// A request's share of the memory budget. The default has no limit.
#[derive(Clone, Default)]
pub struct RequestMemory(Option<Arc<Reserve>>);

impl RequestMemory {
    /// `reserve` charges a number of bytes until it is dropped, or fails if the budget has no room for them.
    pub fn new(reserve: impl Fn(usize) -> Result<(), WriteError> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(reserve)))
    }

    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), WriteError> {
        self.0.as_ref().map_or(Ok(()), |reserve| reserve(bytes))
    }

    pub(crate) fn meter(&self) -> Meter {
        Meter { memory: self.clone(), uncharged: 0 }
    }
}

impl fmt::Debug for RequestMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestMemory").finish_non_exhaustive()
    }
}

/// Charges many small amounts in steps.
pub(crate) struct Meter {
    memory: RequestMemory,
    uncharged: usize,
}

impl Meter {
    #[inline]
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), WriteError> {
        self.uncharged += bytes;
        if self.uncharged < STEP_BYTES { Ok(()) } else { self.memory.reserve(std::mem::take(&mut self.uncharged)) }
    }
}
