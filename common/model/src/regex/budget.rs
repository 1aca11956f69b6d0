//! One memory budget for all patterns that a request compiles.
//!
//! Patterns are compiled deep inside several parsers, which also read stored data that must always load. The budget is
//! therefore a scope on the current thread instead of a parameter: inside [`with_budget`] every pattern is charged
//! before it is compiled, and outside of it nothing is. The temporary results of parsing are charged too, so the budget
//! also bounds the time that a request spends on its patterns.

use std::cell::Cell;

use super::RegexError;

/// The budget of one query or other API request, in bytes.
pub const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The longest text, and the budget, of patterns that [`if_quick`] compiles. The budget fits lists of values, wildcards
/// and at most one small engine.
const QUICK_TEXT_BYTES_MAX: usize = 1 << 10;
const QUICK_BYTES_MAX: usize = 16 << 10;

/// The error for patterns that together exceed their budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the regular expressions would take more than {max} bytes when compiled: use fewer or simpler ones")]
pub struct OverBudget {
    pub max: usize,
}

#[derive(Clone, Copy)]
struct Budget {
    used: usize,
    max: usize,
}

thread_local! {
    static BUDGET: Cell<Option<Budget>> = const { Cell::new(None) };
}

/// Restores the enclosing budget on drop, so that a panic does not leave one behind on a pooled thread.
struct Scope(Option<Budget>);

impl Drop for Scope {
    fn drop(&mut self) {
        BUDGET.set(self.0);
    }
}

/// Runs `work` with a budget of `max` bytes for the patterns that it compiles on this thread. Returns its result and
/// the bytes that were charged. If the budget is exceeded, all further patterns fail and the result is discarded.
pub fn with_budget<T>(max: usize, work: impl FnOnce() -> T) -> Result<(T, usize), OverBudget> {
    let _scope = Scope(BUDGET.replace(Some(Budget { used: 0, max })));
    let result = work();
    let used = BUDGET.get().map_or(0, |budget| budget.used);
    if used > max { Err(OverBudget { max }) } else { Ok((result, used)) }
}

/// Runs `work` like [`with_budget`] if the patterns in `texts` take too little time to be worth another thread. Returns
/// `None` otherwise, possibly after `work` has run.
pub fn if_quick<'a, T>(texts: impl IntoIterator<Item = &'a str>, work: impl FnOnce() -> T) -> Option<(T, usize)> {
    // A pattern is charged only after it is parsed. Unicode classes and case folding make parsing itself slow, and an
    // escape in a string could hide them.
    let is_slow = |pair: &[u8]| pair == b"(?" || pair[0] == b'\\' && pair[1].is_ascii_alphanumeric();
    let mut bytes = 0;
    for text in texts {
        bytes += text.len();
        if bytes > QUICK_TEXT_BYTES_MAX || text.as_bytes().windows(2).any(is_slow) {
            return None;
        }
    }
    with_budget(QUICK_BYTES_MAX, work).ok()
}

/// Charges `bytes` to the current budget, if there is one.
pub(super) fn charge(bytes: usize) -> Result<(), RegexError> {
    let Some(Budget { used, max }) = BUDGET.get() else { return Ok(()) };
    let used = used.saturating_add(bytes);
    BUDGET.set(Some(Budget { used, max }));
    if used > max { Err(RegexError(OverBudget { max }.to_string())) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::regex::LabelRegex;

    #[test]
    fn patterns_that_fit_one_by_one_do_not_fit_together() {
        let compile = |count| (0..count).map(|_| LabelRegex::new(".{100}")).filter(Result::is_ok).count();
        let (_, one) = with_budget(usize::MAX, || compile(1)).unwrap();
        assert_eq!(with_budget(3 * one, || compile(3)), Ok((3, 3 * one)));
        let mut compiled = 0;
        assert_eq!(with_budget(3 * one, || compiled = compile(1000)), Err(OverBudget { max: 3 * one }));
        assert_eq!(compiled, 3);
        assert_eq!(compile(4), 4, "the budget ends with its scope");
    }

    #[test]
    fn only_the_simple_patterns_of_dashboards_are_quick() {
        let is_quick = |pattern: &str| if_quick([pattern], || LabelRegex::new(pattern)).is_some();
        for pattern in [r"host\.example:9100", "a|b|c", "veth.*", ".+"] {
            assert!(is_quick(pattern), "{pattern}");
        }
        for pattern in [r"\pL", r"\x41", "(?i)a", ".{100}", &"a".repeat(2000)] {
            assert!(!is_quick(pattern), "{pattern}");
        }
    }

    #[test]
    fn a_long_list_of_values_is_cheap() {
        let pods: Vec<_> = (0..2500).map(|pod| format!("checkout-7d9f8b6c5d-{pod:05}")).collect();
        let (regex, used) = with_budget(REQUEST_BYTES_MAX, || LabelRegex::new(&pods.join("|"))).unwrap();
        assert_eq!(regex.unwrap().literal_set().unwrap().len(), 2500);
        assert!(used < 1 << 20, "{used}");
    }

    #[test]
    fn a_product_of_literals_is_not_expanded_without_bound() {
        let words: Vec<_> = (0..10_000).map(|word| word.to_string()).collect();
        let tail = "x".repeat(5_000);
        let regex = LabelRegex::new(&format!("(?:{}){tail}", words.join("|"))).unwrap();
        assert_eq!(regex.literal_set(), None);
        assert!(regex.is_match(&format!("9999{tail}")) && !regex.is_match(&tail));
    }

    #[test]
    fn classes_that_are_slow_to_parse_are_charged() {
        for pattern in [format!("[{}]", r"\pL".repeat(1000)), r"(?i)[\x00-\x{10FFFF}]".to_owned()] {
            assert!(with_budget(1 << 20, || LabelRegex::new(&pattern)).is_err(), "{pattern:.30}");
        }
    }

    #[test]
    fn capture_groups_are_charged() {
        // Matching keeps the positions of all groups for each state, which would take gigabytes here.
        let groups = "(a)".repeat(20_000);
        assert!(with_budget(REQUEST_BYTES_MAX, || LabelRegex::for_captures(&groups)).is_err());
    }
}
