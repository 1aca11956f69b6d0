//! Keeps the process alive when a mapped page cannot be read.
//!
//! A read through a map has no way to fail: a bad sector, or a file that was made shorter, comes as the signal SIGBUS, whose
//! default is death, and death again after each restart. The handler here puts a page of zeros in the place of the one that cannot be
//! read and counts it; checksums do the rest. It costs readers nothing. Any other SIGBUS goes to whoever handled it before.
#![expect(unsafe_code, reason = "a signal handler, and a page that it puts in place")]

use std::cell::UnsafeCell;
use std::io;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::Once;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use parking_lot::Mutex;

/// Slots that are made at one time.
const SLOTS_PER_PAGE: usize = 512;

/// Ranges of maps, in pages that are never given back: the handler may look at them at any time, and must not take a lock.
struct Page {
    slots: [Slot; SLOTS_PER_PAGE],
    next: AtomicPtr<Page>,
}

/// One mapped range; free while `end` is 0.
#[derive(Debug, Default)]
struct Slot {
    start: AtomicUsize,
    end: AtomicUsize,
    faults: AtomicUsize,
}

static FIRST: Page = Page { slots: [const { Slot::new() }; SLOTS_PER_PAGE], next: AtomicPtr::new(ptr::null_mut()) };
/// Slots that are free; `None` before the first is asked for.
static FREE: Mutex<Option<Vec<&'static Slot>>> = Mutex::new(None);
static INSTALL: Once = Once::new();
static PAGE_BYTES: AtomicUsize = AtomicUsize::new(0);

/// What handled the signal before.
struct Previous(UnsafeCell<MaybeUninit<libc::sigaction>>);
// SAFETY: written once, by the call that installs the handler, and read by the handler alone.
unsafe impl Sync for Previous {}
static PREVIOUS: Previous = Previous(UnsafeCell::new(MaybeUninit::zeroed()));

impl Slot {
    const fn new() -> Self {
        Self { start: AtomicUsize::new(0), end: AtomicUsize::new(0), faults: AtomicUsize::new(0) }
    }
}

/// A range in which a page that cannot be read is replaced, until this is dropped. Comes before the end of the map.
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

/// Watches the bytes of a map.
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
    // SAFETY: asks for a number.
    PAGE_BYTES.store(unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize, Ordering::SeqCst);
    // SAFETY: the structure is plain data for which zeros are valid; the handler does only what a signal handler may.
    let installed = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handle as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigemptyset(&mut action.sa_mask);
        libc::sigaction(libc::SIGBUS, &action, (*PREVIOUS.0.get()).as_mut_ptr())
    };
    if installed != 0 {
        let error = io::Error::last_os_error();
        tracing::warn!(%error, "cannot install a signal handler: a disk error in a chunk file will end the process");
    }
}

/// Runs on the thread that read the page. Calls nothing that allocates or locks.
extern "C" fn handle(signal: libc::c_int, info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    // SAFETY: the kernel gives a valid `info` for SA_SIGINFO.
    let address = unsafe { (*info).si_addr() } as usize;
    if let Some(slot) = slot_of(address)
        && replace_page(address)
    {
        slot.faults.fetch_add(1, Ordering::Relaxed);
        return;
    }
    // SAFETY: written before this handler was installed, or zeros, which mean the default.
    let previous = unsafe { (*PREVIOUS.0.get()).assume_init_ref() };
    match previous.sa_sigaction {
        libc::SIG_DFL | libc::SIG_IGN => {
            // The instruction is repeated, and ends the process as it would have without this handler.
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
        // SAFETY: null, or a page that was leaked.
        page = unsafe { page.next.load(Ordering::SeqCst).as_ref() }?;
    }
}

/// Puts a page of zeros where the address is.
fn replace_page(address: usize) -> bool {
    let bytes = PAGE_BYTES.load(Ordering::SeqCst);
    let page = address & !(bytes - 1);
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
    // SAFETY: the page belongs to a map that is watched, which lives and is only read, by copying.
    unsafe { libc::mmap(page as *mut libc::c_void, bytes, libc::PROT_READ, flags, -1, 0) != libc::MAP_FAILED }
}
