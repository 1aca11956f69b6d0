//! Parses and lowers the text of a query, within one budget for all of its regular expressions.

use pharos_model::regex::{self, REQUEST_BYTES_MAX};
use pharos_promql::{Expr, ParserOptions};

use super::run::QueryRun;
use super::task::on_task;
use crate::error::QueryError;
use crate::lower::{Lowered, Settings, lower};

/// A query without regular expressions is parsed on the caller's thread up to this length.
const INLINE_TEXT_BYTES_MAX: usize = 4 << 10;

/// The result of parsing, and the bytes that its patterns take.
type Parsed = (Result<(Expr, Lowered), QueryError>, usize);

impl QueryRun<'_> {
    /// Parses and lowers the query's text. Compiling patterns can take a second, so unless they are simple that happens
    /// on the query threads, where the caller can abandon it at the deadline.
    pub(super) async fn parse(&self) -> Result<(Expr, Lowered), QueryError> {
        let text = self.expression.text;
        let parser = self.engine.options.parser;
        let settings = self.settings();
        let (parsed, regex_bytes) = match parse_quickly(text, &parser, &settings) {
            Some(parsed) => parsed,
            None => {
                let text = text.to_owned();
                let parse = async move {
                    regex::with_budget(REQUEST_BYTES_MAX, || parse_and_lower(&text, &parser, &settings))
                        .map_err(|error| QueryError::Parse(error.to_string()))
                };
                on_task(self.engine.threads_of(self.registered), parse).await?
            }
        };
        let parsed = parsed?;
        self.memory.charge_regexes(regex_bytes)?;
        Ok(parsed)
    }
}

fn parse_quickly(text: &str, parser: &ParserOptions, settings: &Settings) -> Option<Parsed> {
    let parse = || parse_and_lower(text, parser, settings);
    if text.contains('~') || text.contains("label_replace") {
        return regex::if_quick([text], parse);
    }
    (text.len() <= INLINE_TEXT_BYTES_MAX).then(|| (parse(), 0))
}

pub(super) fn parse_and_lower(
    text: &str,
    parser: &ParserOptions,
    settings: &Settings,
) -> Result<(Expr, Lowered), QueryError> {
    let tree = pharos_promql::parse_expr(text, parser).map_err(|errors| QueryError::Parse(errors.to_string()))?;
    let lowered = lower(&tree, settings)?;
    Ok((tree, lowered))
}
