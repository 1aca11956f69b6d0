//! What went wrong, and why.

use std::iter::successors;

/// An error's text and those of its causes, but for what is in it already.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = successors(error.source(), |cause| cause.source()).map(ToString::to_string);
    causes.fold(error.to_string(), |text, cause| if text.ends_with(&cause) { text } else { format!("{text}: {cause}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{text}")]
    struct Failure {
        text: &'static str,
        source: Option<Box<Failure>>,
    }

    #[test]
    fn causes_follow_in_their_order() {
        let cause = |text, source: Option<Failure>| Failure { text, source: source.map(Box::new) };
        assert_eq!(with_causes(&cause("a", None)), "a");
        assert_eq!(with_causes(&cause("a", Some(cause("b", Some(cause("c", None)))))), "a: b: c");
        assert_eq!(with_causes(&cause("a: b: c", Some(cause("b: c", Some(cause("c", None)))))), "a: b: c");
    }
}
