//! A part of an account that is released as soon as the memory that it stands for is freed.

use std::sync::Arc;

use super::{Account, MemoryError};

/// Memory that an account holds until this is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Arc<Account>,
    bytes: usize,
}

impl Charge {
    /// Returns a charge of zero bytes.
    pub fn new(account: &Arc<Account>) -> Self {
        Self { account: Arc::clone(account), bytes: 0 }
    }

    /// Sets the size of the charge. On failure, it stays as it was.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), MemoryError> {
        if bytes > self.bytes {
            self.account.try_grow(bytes - self.bytes)?;
        } else if bytes < self.bytes {
            self.account.shrink(self.bytes - bytes);
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.account.shrink(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryBudget, MemoryKind};

    #[test]
    fn a_charge_releases_only_its_own_part_of_the_account() {
        let budget = MemoryBudget::new(1_000);
        let account = Arc::new(budget.account(MemoryKind::Metadata));
        account.try_grow(100).unwrap();
        let mut charge = Charge::new(&account);
        charge.try_resize(300).unwrap();
        assert_eq!(charge.try_resize(401), Err(MemoryError::TooMuch { limit_bytes: 500 }));
        assert_eq!(budget.used(), 400);
        charge.try_resize(50).unwrap();
        assert_eq!(budget.used(), 150);
        drop(charge);
        assert_eq!(budget.used(), 100);
    }
}
