//! Replaces those functions of the C library in this test program that would make two runs of a seed differ.

#![expect(unsafe_code, reason = "a function of the C library can be replaced only by its symbol")]

use std::cell::Cell;
use std::time::Instant;

use libc::{
    CLOCK_MONOTONIC, CPU_SET, SYS_clock_gettime, SYS_sched_getaffinity, c_int, clockid_t, cpu_set_t, pid_t, timespec,
};

thread_local! {
    /// The monotonic time that this thread has read last, and whether it stays there.
    static MONOTONIC: Cell<(Option<timespec>, bool)> = const { Cell::new((None, false)) };
    /// The number of cores that this thread finds in place of the real one.
    static CORES: Cell<Option<usize>> = const { Cell::new(None) };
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

/// Sets the number of cores that this thread finds, by which a node divides its work. A smaller CPU quota still applies.
pub(crate) fn set_cores(cores: usize) {
    CORES.set(Some(cores));
}

/// # Safety
/// `set` must be valid for writes of `len` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn sched_getaffinity(process: pid_t, len: usize, set: *mut cpu_set_t) -> c_int {
    // SAFETY: the caller guarantees it, and the set is borrowed only if it has its full size.
    unsafe {
        set.cast::<u8>().write_bytes(0, len);
        let Some(cores) = CORES.get().filter(|_| len >= size_of::<cpu_set_t>()) else {
            // On success, the system call returns a length and the C function returns 0.
            return libc::syscall(SYS_sched_getaffinity, process, len, set).min(0) as c_int;
        };
        (0..cores).for_each(|core| CPU_SET(core, &mut *set));
    }
    0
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

#[test]
fn only_the_thread_of_a_simulation_finds_its_number_of_cores() {
    let cores = || std::thread::available_parallelism().unwrap().get();
    let real = cores();
    set_cores(1);
    assert_eq!((cores(), std::thread::spawn(cores).join().unwrap()), (1, real));
}
