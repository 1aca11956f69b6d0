//! Makes a SQL process ask its node for memory before it allocates.
//!
//! The node either charges the memory to its budget or kills the process, so an allocation never fails. Nothing in this
//! file may allocate.
#![expect(unsafe_code, reason = "a global allocator")]

use std::alloc::{GlobalAlloc, Layout};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// The heap that the fixed charge of a process covers.
const INCLUDED_BYTES: i64 = 4 << 20;
/// A process asks for this much more than it needs, so that it asks rarely.
const STEP_BYTES: i64 = 1 << 20;
/// No limit is this high. Counting larger allocations as this size keeps the sum from overflowing.
const COUNTED_BYTES_MAX: usize = 1 << 48;

static IS_METERED: AtomicBool = AtomicBool::new(false);
static NODE: OnceLock<Mutex<UnixStream>> = OnceLock::new();
/// The heap beyond [`INCLUDED_BYTES`], and how much of that the node has charged.
static USED_BYTES: AtomicI64 = AtomicI64::new(-INCLUDED_BYTES);
static GRANTED_BYTES: AtomicI64 = AtomicI64::new(0);

/// The global allocator of a binary that runs SQL. In all other processes, it only tests a flag.
#[derive(Debug)]
pub struct MeteredAllocator<A>(pub A);

pub(super) fn start(node: UnixStream) {
    NODE.get_or_init(|| Mutex::new(node));
    IS_METERED.store(true, Ordering::Release);
}

/// Forgets what was granted to the previous statement.
pub(super) fn reset() {
    GRANTED_BYTES.store(0, Ordering::Relaxed);
}

#[inline(always)]
fn count(old_bytes: usize, new_bytes: usize) {
    if IS_METERED.load(Ordering::Relaxed) {
        add(new_bytes.min(COUNTED_BYTES_MAX) as i64 - old_bytes as i64);
    }
}

fn add(bytes: i64) {
    let used = USED_BYTES.fetch_add(bytes, Ordering::Relaxed) + bytes;
    let is_granted = || used <= GRANTED_BYTES.load(Ordering::Relaxed);
    if bytes <= 0 || is_granted() {
        return;
    }
    let Some(node) = NODE.get() else { return };
    let mut node = node.lock().unwrap_or_else(PoisonError::into_inner);
    if is_granted() {
        return;
    }
    let wanted = used + STEP_BYTES;
    if node.write_all(&wanted.to_le_bytes()).and_then(|()| node.read_exact(&mut [0])).is_err() {
        // SAFETY: the call has no preconditions. Unlike `exit`, it runs no handlers, which might allocate.
        unsafe { libc::_exit(0) }
    }
    GRANTED_BYTES.store(wanted, Ordering::Relaxed);
}

// SAFETY: each method passes its arguments to the inner allocator unchanged, and returns its result.
unsafe impl<A: GlobalAlloc> GlobalAlloc for MeteredAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(layout.size(), new_size);
        unsafe { self.0.realloc(pointer, layout, new_size) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        unsafe { self.0.dealloc(pointer, layout) }
    }
}
