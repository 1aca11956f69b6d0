//! The limit on alias expansion, without which a few lines could expand to billions of values.

use std::cell::Cell;

/// Up to the first number of nodes, nearly all may come from aliases. The allowed share then falls linearly, to a tenth
/// at the second number.
const ALIASED_FREELY: f64 = 400_000.0;
const ALIASED_HARDLY: f64 = 4_000_000.0;

/// Counts the decoded values of a document, and those of them that were reached through aliases.
#[derive(Debug, Default)]
pub struct Work {
    all: Cell<u64>,
    aliased: Cell<u64>,
}

impl Work {
    /// Counts a value that is about to be decoded. Fails with a message for the user if too many values come from
    /// aliases.
    pub fn count(&self, is_aliased: bool) -> Result<(), &'static str> {
        self.all.set(self.all.get() + 1);
        self.aliased.set(self.aliased.get() + u64::from(is_aliased));
        let all = self.all.get() as f64;
        let aliased = self.aliased.get() as f64;
        let beyond = ((all - ALIASED_FREELY) / (ALIASED_HARDLY - ALIASED_FREELY)).clamp(0.0, 1.0);
        if aliased > 100.0 && all > 1000.0 && aliased / all > 0.99 - 0.89 * beyond {
            return Err("document contains excessive aliasing");
        }
        Ok(())
    }
}
