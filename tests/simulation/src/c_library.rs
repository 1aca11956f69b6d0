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

/// The standard library seeds hash maps with this function, which determines their order. Each call of a thread gets
/// other bytes, because workers tell concurrent queries apart by a random ID.
///
/// # Safety
/// `buffer` must be valid for writes of `len` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, _flags: u32) -> isize {
    thread_local! {
        static CALLS: Cell<u64> = const { Cell::new(0) };
    }
    let call = CALLS.replace(CALLS.get() + 1);
    for (at, byte) in (0..len).zip(call.to_le_bytes().into_iter().cycle()) {
        // SAFETY: the caller guarantees it.
        unsafe { buffer.add(at).write(0x5a ^ byte) };
    }
    len as isize
}

#[test]
fn random_bytes_differ_between_calls_but_not_between_runs() {
    let run = || std::thread::spawn(|| [(); 2].map(|()| getrandom::u64().unwrap())).join().unwrap();
    // The library tries the function once before its first use.
    run();
    let [first, second] = run();
    assert_ne!(first, second);
    assert_eq!(run(), [first, second]);
}

#[test]
fn real_time_stands_still_on_the_thread_of_a_simulation() {
    stop_real_time();
    let before = Instant::now();
    std::thread::sleep(std::time::Duration::from_millis(2));
    assert_eq!(Instant::now(), before);
    assert!(std::thread::spawn(Instant::now).join().unwrap() > before);
}
