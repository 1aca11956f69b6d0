//! Contextual escaping for HTML templates: each value is escaped for the context in which it appears.
//!
//! Go's `html/template` infers contexts before a template runs, whereas this module tracks the context while the page
//! is rendered. For templates that Go accepts, both escape identically. In scripts, only values and quoted strings are
//! recognized, not regular expressions or template literals.

mod attribute;
mod context;
mod css;
mod entities;
mod escape;
mod script;
mod state;
mod tag;

use super::value::Value;
use context::HtmlContext;
use escape::Escaper;
pub(crate) use escape::Predefined;
use state::State;

/// An HTML page that is being rendered, with its current context.
#[derive(Debug, Default)]
pub(crate) struct Page {
    context: HtmlContext,
}

impl Page {
    /// Returns the output for literal template text. Comments are removed, and a `<` that does not start a tag is
    /// escaped.
    pub(crate) fn literal(&mut self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while !rest.is_empty() {
            let (next, read) = self.context.after(rest);
            let (piece, behind) = rest.split_at(read);

            if self.context.is_removed() {
                out.push_str(self.context.state.instead_of_comment(piece));
            } else {
                let opening = if next.is_removed() && !self.context.is_removed() { next.state.opening() } else { "" };
                let recorded = &piece[..piece.len() - opening.len()];
                if matches!(self.context.state, State::Text | State::Rcdata) {
                    let tag =
                        if next.state != self.context.state && opening.is_empty() { recorded.rfind('<') } else { None };
                    let (plain, tag) = recorded.split_at(tag.unwrap_or(recorded.len()));
                    push_without_tags(&mut out, plain);
                    out.push_str(tag);
                } else {
                    out.push_str(recorded);
                }
            }

            (self.context, rest) = (next, behind);
        }
        out
    }

    /// Returns a value escaped for the current context. `predefined` is an escaper that the template calls itself at
    /// the end of the pipeline.
    pub(crate) fn value(&mut self, value: &Value, predefined: Option<Predefined>) -> String {
        self.context = self.context.nudged();
        let mut escapers = Escaper::at(&self.context);
        if let Some(predefined) = predefined {
            predefined.put_among(&mut escapers);
        }
        if self.context.state == State::Tag {
            self.context.state = State::Name;
        }
        let (first, others) = escapers.split_first().expect("every place has one");
        others.iter().fold(first.escape(value), |text, escaper| escaper.escape(&Value::text(text)))
    }
}

fn push_without_tags(out: &mut String, text: &str) {
    const DOCTYPE: &str = "<!DOCTYPE";
    let mut written = 0;
    for (at, _) in text.match_indices('<') {
        if !text.get(at..at + DOCTYPE.len()).is_some_and(|start| start.eq_ignore_ascii_case(DOCTYPE)) {
            out.push_str(&text[written..at]);
            out.push_str("&lt;");
            written = at + 1;
        }
    }
    out.push_str(&text[written..]);
}

/// Returns the text of an HTML fragment without its tags.
fn without_tags(html: &str) -> String {
    let mut context = HtmlContext::default();
    let mut out = String::new();
    let mut rest = html;
    while !rest.is_empty() {
        let (next, read) = context.after(rest);
        let (piece, behind) = rest.split_at(read);
        if matches!(context.state, State::Text | State::Rcdata) {
            let end = if next.state == context.state { piece.len() } else { piece.rfind('<').unwrap_or(piece.len()) };
            out.push_str(&piece[..end]);
        }
        (context, rest) = (next, behind);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_read_to_its_end() {
        const PIECES: [&str; 32] = [
            "<",
            ">",
            "/",
            "a",
            "é",
            " ",
            "=",
            "\"",
            "'",
            "&#34;",
            "&",
            ";",
            "<!--",
            "-->",
            "<a href",
            "<p style",
            "<script",
            "</script>",
            "<style>",
            "</style>",
            "<title>",
            "</title>",
            "/*",
            "*/",
            "//",
            "\n",
            "url(",
            ")",
            "\\",
            "?",
            "onclick=",
            "<!DOCTYPE",
        ];
        let mut random = fastrand::Rng::with_seed(7);
        for _ in 0..20_000 {
            let mut page = Page::default();
            for _ in 0..random.usize(1..5) {
                let text: String = (0..random.usize(..8)).map(|_| *random.choice(&PIECES).unwrap()).collect();
                page.literal(&text);
                page.value(&Value::text(&text), None);
                without_tags(&text);
            }
        }
    }
}
