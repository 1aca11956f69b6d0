//! A SIGBUS handler that keeps the process alive when a mapped page cannot be read.
//!
//! A read through a memory map cannot return an error. A bad sector or a truncated file raises SIGBUS, which by default
//! kills the process, and would do so again after each restart. The handler replaces the unreadable page with a page of
//! zeros and counts the fault. Checksums then detect the corruption. This adds no overhead to reads. Any other SIGBUS
//! is forwarded to the previous handler.
#![expect(unsafe_code, reason = "a signal handler, and a page that it puts in place")]

use std::cell::UnsafeCell;
use std::io;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::Once;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use parking_lot::Mutex;

/// The number of slots that are allocated at once.
const SLOTS_PER_PAGE: usize = 512;

/// A page of slots for mapped ranges. Pages are never freed, because the handler may read them at any time and must not
/// take a lock.
struct Page {
    slots: [Slot; SLOTS_PER_PAGE],
    next: AtomicPtr<Page>,
}

/// The address range of one map. The slot is free while `end` is 0.
#[derive(Debug, Default)]
struct Slot {
    start: AtomicUsize,
    end: AtomicUsize,
    faults: AtomicUsize,
}

static FIRST: Page = Page { slots: [const { Slot::new() }; SLOTS_PER_PAGE], next: AtomicPtr::new(ptr::null_mut()) };
/// The free slots, or `None` until the first slot is requested.
static FREE: Mutex<Option<Vec<&'static Slot>>> = Mutex::new(None);
static INSTALL: Once = Once::new();
static PAGE_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The previous SIGBUS handler.
struct Previous(UnsafeCell<MaybeUninit<libc::sigaction>>);
// SAFETY: the value is written once, by the call that installs the handler, and only the handler reads it.
unsafe impl Sync for Previous {}
static PREVIOUS: Previous = Previous(UnsafeCell::new(MaybeUninit::zeroed()));

impl Slot {
    const fn new() -> Self {
        Self { start: AtomicUsize::new(0), end: AtomicUsize::new(0), faults: AtomicUsize::new(0) }
    }
}

/// A guard for an address range in which unreadable pages are replaced. It must be dropped before the range is
/// unmapped.
#[derive(Debug)]
pub(super) struct Watched(&'static Slot);

impl Watched {
    pub(super) fn faults(&self) -> usize {
        self.0.faults.load(Ordering::Relaxed)
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.0.end.store(0, Ordering::SeqCst);
        FREE.lock().get_or_insert_default().push(self.0);
    }
}

/// Registers the address range of a map with the handler.
pub(super) fn watch(start: usize, len: usize) -> Watched {
    INSTALL.call_once(install);
    let slot = free_slot();
    slot.faults.store(0, Ordering::Relaxed);
    slot.start.store(start, Ordering::SeqCst);
    slot.end.store(start + len, Ordering::SeqCst);
    Watched(slot)
}

fn free_slot() -> &'static Slot {
    let mut free = FREE.lock();
    let free = free.get_or_insert_with(|| FIRST.slots.iter().collect());
    if free.is_empty() {
        let next = AtomicPtr::new(FIRST.next.load(Ordering::SeqCst));
        let page: &'static mut Page =
            Box::leak(Box::new(Page { slots: [const { Slot::new() }; SLOTS_PER_PAGE], next }));
        FIRST.next.store(page, Ordering::SeqCst);
        free.extend(&page.slots);
    }
    free.pop().expect("a page has slots")
}

fn install() {
    // SAFETY: `sysconf` only returns a number.
    PAGE_BYTES.store(unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize, Ordering::SeqCst);
    // SAFETY: the struct is plain data for which all zeros are valid, and the handler does only what is allowed in a
    // signal handler.
    let installed = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handle as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigemptyset(&mut action.sa_mask);
        libc::sigaction(libc::SIGBUS, &action, (*PREVIOUS.0.get()).as_mut_ptr())
    };
    if installed != 0 {
        let error = io::Error::last_os_error();
        tracing::warn!(%error, "cannot install a signal handler: a disk error in a chunk file will crash the process");
    }
}

/// Handles SIGBUS on the thread that read the page. Must not call anything that allocates or locks.
extern "C" fn handle(signal: libc::c_int, info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    // SAFETY: the kernel passes a valid `info` to a handler installed with SA_SIGINFO.
    let address = unsafe { (*info).si_addr() } as usize;
    if let Some(slot) = slot_of(address)
        && replace_page(address)
    {
        slot.faults.fetch_add(1, Ordering::Relaxed);
        return;
    }

    // SAFETY: the value was written before this handler was installed, or is all zeros, which means the default action.
    let previous = unsafe { (*PREVIOUS.0.get()).assume_init_ref() };
    match previous.sa_sigaction {
        libc::SIG_DFL | libc::SIG_IGN => {
            // The faulting instruction runs again and kills the process, as it would have without this handler.
            //
            // SAFETY: the default action needs no handler.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        handler if previous.sa_flags & libc::SA_SIGINFO != 0 => {
            // SAFETY: a handler that was installed with SA_SIGINFO has this type.
            let handler: extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void) =
                unsafe { std::mem::transmute(handler) };
            handler(signal, info, context);
        }
        handler => {
            // SAFETY: a handler that was installed without SA_SIGINFO has this type.
            let handler: extern "C" fn(libc::c_int) = unsafe { std::mem::transmute(handler) };
            handler(signal);
        }
    }
}

fn slot_of(address: usize) -> Option<&'static Slot> {
    let mut page = &FIRST;
    loop {
        let holds = |slot: &&Slot| {
            let end = slot.end.load(Ordering::SeqCst);
            slot.start.load(Ordering::SeqCst) <= address && address < end
        };
        if let Some(slot) = page.slots.iter().find(holds) {
            return Some(slot);
        }
        // SAFETY: the pointer is null or points to a leaked page.
        page = unsafe { page.next.load(Ordering::SeqCst).as_ref() }?;
    }
}

/// Maps a page of zeros over the page that contains `address`. Returns whether that succeeded.
fn replace_page(address: usize) -> bool {
    let bytes = PAGE_BYTES.load(Ordering::SeqCst);
    let page = address & !(bytes - 1);
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
    // SAFETY: the page belongs to a watched map, which is still alive and is only ever read by copying.
    unsafe { libc::mmap(page as *mut libc::c_void, bytes, libc::PROT_READ, flags, -1, 0) != libc::MAP_FAILED }
}
