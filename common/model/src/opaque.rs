//! A shared pointer that keeps large types out of the compiler's `Send` and `Sync` proofs.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// Like `Arc<T>`, but the compiler checks that `T` is `Send` and `Sync` only where the pointer is created.
///
/// Otherwise it walks all types inside `T` again for each request handler and each `async_trait` method that can reach
/// `T`. For types as large as a DataFusion session or a Raft group, that dominates the build time. Each access costs a
/// virtual call.
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
