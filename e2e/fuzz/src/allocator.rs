//! Measures the heap memory of a thread, to find parsers that trust a length in their input.

/// Returns the result of `run`, and the most bytes that it had allocated at a time.
pub(crate) fn with_peak_bytes<T>(run: impl FnOnce() -> T) -> (T, usize) {
    let mut result = None;
    let measured = allocation_counter::measure(|| result = Some(run()));
    (result.expect("it has run"), measured.bytes_max as usize)
}
