//! Replaces those functions of the C library in this test program that would make two runs of a seed differ.

#![expect(unsafe_code, reason = "a function of the C library can be replaced only by its symbol")]

use std::cell::Cell;
use std::time::Instant;

use libc::{CLOCK_MONOTONIC, SYS_clock_gettime, c_int, clockid_t, timespec};

thread_local! {
    /// The monotonic time that this thread has read last, and whether it stays there.
    static MONOTONIC: Cell<(Option<timespec>, bool)> = const { Cell::new((None, false)) };
}

/// Stops the real monotonic clock for this thread. HTTP/2 forgets a reset stream after a second of real time, so the
/// frames of a run would otherwise depend on the load of the machine.
pub(crate) fn stop_real_time() {
    let _ = Instant::now();
    MONOTONIC.set((MONOTONIC.get().0, true));
}

/// # Safety
/// `time` must be valid for reads and writes.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    // SAFETY: the caller guarantees it.
    unsafe {
        if let (CLOCK_MONOTONIC, (Some(stopped), true)) = (clock, MONOTONIC.get()) {
            time.write(stopped);
            return 0;
        }
        let status = libc::syscall(SYS_clock_gettime, clock, time) as c_int;
        if clock == CLOCK_MONOTONIC && status == 0 {
            MONOTONIC.set((Some(time.read()), false));
        }
        status
    }
}

/// The standard library seeds hash maps with this function, which determines their order.
///
/// # Safety
/// `buffer` must be valid for writes of `len` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, _flags: u32) -> isize {
    // SAFETY: the caller guarantees it.
    unsafe { buffer.write_bytes(0x5a, len) };
    len as isize
}

#[test]
fn real_time_stands_still_on_the_thread_of_a_simulation() {
    stop_real_time();
    let before = Instant::now();
    std::thread::sleep(std::time::Duration::from_millis(2));
    assert_eq!(Instant::now(), before);
    assert!(std::thread::spawn(Instant::now).join().unwrap() > before);
}
