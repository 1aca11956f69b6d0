//! Replaces the C library's `getrandom` in this test program. The standard library seeds hash maps with it, and their
//! order would otherwise differ between two runs of a seed.

/// # Safety
/// `buffer` must be valid for writes of `len` bytes.
#[expect(unsafe_code, reason = "a function of the C library can be replaced only by its symbol")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, _flags: u32) -> isize {
    // SAFETY: the caller guarantees it.
    unsafe { buffer.write_bytes(0x5a, len) };
    len as isize
}
