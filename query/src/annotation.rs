//! Warnings and info messages (annotations) that accompany a query result.
//!
//! Operators report to one [`Annotations`] collection per query and process. Annotations do not travel in the rows,
//! because a row does not identify the operator that processed it, and most operators would only have to forward such
//! rows. Entries are plain data, and merging them does not depend on order. A plan fragment that runs on another node
//! therefore sends its entries once, when its stream ends, and the receiver merges them into its own collection.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use parking_lot::Mutex;
use pharos_promql::Span;

use crate::functions::function_annotation::Monotonicity;
use crate::functions::{FunctionAnnotation, FunctionAnnotations, Severity};
use crate::warning::Warning;

/// An annotation and the span of the query text that it refers to.
#[derive(Clone, Debug, PartialEq)]
pub struct Annotation {
    /// The `PromQL warning: …` or `PromQL info: …` message, without the position.
    pub note: FunctionAnnotation,
    pub span: Span,
}

impl Annotation {
    pub fn new(severity: Severity, text: String, span: Span) -> Self {
        Self { note: FunctionAnnotation { severity, text, argument: 0, monotonicity: None }, span }
    }
}

/// The severity and text, which together identify an annotation.
type AnnotationKey = (Severity, String);

#[derive(Debug)]
struct AnnotationPosition {
    /// The span that the annotation is reported at.
    span: Span,
    /// The span of the expression that has raised it.
    raised_by: Span,
    monotonicity: Option<Monotonicity>,
}

/// The annotations of one query. As in Prometheus, annotations with the same text are merged and reported at the span
/// that is evaluated last.
#[derive(Debug, Default)]
pub struct Annotations {
    /// A sorted map, so that the result does not depend on which partition reported first.
    seen: Mutex<BTreeMap<AnnotationKey, AnnotationPosition>>,
}

/// Returns the span of the expression that is evaluated last. Operands are evaluated from left to right, and before the
/// expression that contains them.
pub(crate) fn last_evaluated(a: Span, b: Span) -> Span {
    std::cmp::max_by_key(a, b, |span| (span.end, Reverse(span.start)))
}

/// Returns a span that has the place of a call in the order of evaluation, given the span of its last argument.
pub(crate) fn call_ending_with(argument: Span) -> Span {
    Span { end: argument.end.saturating_add(1), ..argument }
}

/// Maximum number of distinct annotations stored per query, besides the warnings about its input.
const ANNOTATIONS_MAX: usize = 10_000;

impl Annotations {
    pub fn add(&self, annotation: Annotation) {
        let span = annotation.span;
        self.add_for(annotation, span);
    }

    /// Adds an annotation about an argument of the expression at `raised_by`, which is evaluated after all its arguments.
    pub fn add_for(&self, annotation: Annotation, raised_by: Span) {
        let Annotation { note, span } = annotation;
        let mut seen = self.seen.lock();
        let full = seen.len() >= ANNOTATIONS_MAX && !note.severity.is_about_input();
        let key = (note.severity, note.text);

        match seen.get_mut(&key) {
            None if full => {}
            None => drop(seen.insert(key, AnnotationPosition { span, raised_by, monotonicity: note.monotonicity })),
            Some(known) => {
                if known.raised_by == raised_by {
                    known.span = last_evaluated(known.span, span);
                } else if last_evaluated(known.raised_by, raised_by) == raised_by {
                    known.span = span;
                    known.raised_by = raised_by;
                }
                if let (Some(sum), Some(more)) = (&mut known.monotonicity, note.monotonicity) {
                    sum.merge(more);
                }
            }
        }
    }

    pub fn warn(&self, warning: Warning, span: Span) {
        self.add(Annotation::new(Severity::Warning(warning.kind), warning.text, span));
    }

    pub fn info(&self, text: impl Into<String>, span: Span) {
        self.add(Annotation::new(Severity::Info, text.into(), span));
    }

    /// Adds the annotations of a function call, each with the span of the argument that it refers to.
    pub fn add_function_annotations(&self, annotations: FunctionAnnotations, arg_spans: &[Span]) {
        for note in annotations.into_vec() {
            let span = arg_spans.get(usize::from(note.argument)).copied().unwrap_or_default();
            self.add_for(Annotation { note, span }, call_ending_with(arg_spans.last().copied().unwrap_or(span)));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.seen.lock().is_empty()
    }

    pub(crate) fn has_input_warning(&self) -> bool {
        self.seen.lock().first_key_value().is_some_and(|((severity, _), _)| severity.is_about_input())
    }

    /// Returns all annotations collected so far, with the warnings about the input first.
    pub fn list(&self) -> Vec<Annotation> {
        let seen = self.seen.lock();
        let entry = |((severity, text), position): (&AnnotationKey, &AnnotationPosition)| {
            let note = FunctionAnnotation {
                severity: *severity,
                text: text.clone(),
                argument: 0,
                monotonicity: position.monotonicity,
            };
            Annotation { note, span: position.span }
        };
        seen.iter().map(entry).collect()
    }

    /// Returns the warnings and infos formatted for the API, including their positions in `text`.
    pub fn render(&self, text: &str) -> (Vec<Warning>, Vec<String>) {
        let mut warnings = Vec::new();
        let mut infos = Vec::new();
        for Annotation { note, span } in self.list() {
            let shown = format!("{} ({})", note.to_text(), span.position(text));
            match note.severity {
                Severity::Warning(kind) => warnings.push(Warning::new(kind, shown)),
                Severity::Info => infos.push(shown),
            }
        }
        (warnings, infos)
    }
}
