//! Formats an error together with its chain of causes.

use std::iter::successors;

/// Returns the message of an error followed by those of its causes. A cause is omitted if the message already ends with
/// it.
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
