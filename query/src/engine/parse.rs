//! Parses and lowers the text of a query, within one budget for all of its regular expressions.

use pharos_model::regex::{self, REQUEST_BYTES_MAX};
use pharos_promql::{Expr, ParserOptions};

use super::run::QueryRun;
use super::task::on_task;
use crate::error::QueryError;
use crate::lower::{Lowered, Settings, lower};

/// A query up to this length is parsed on the caller's thread, unless it has regular expressions.
const INLINE_TEXT_BYTES_MAX: usize = 4 << 10;

struct Parsed {
    tree: Expr,
    lowered: Lowered,
    regex_bytes: usize,
}

impl QueryRun<'_> {
    /// Parses and lowers the query's text. Compiling patterns can take a second, so that happens on the query threads,
    /// where the caller can abandon it at the deadline.
    pub(super) async fn parse(&self) -> Result<(Expr, Lowered), QueryError> {
        let (text, parser, settings) = (self.expression.text, self.engine.options.parser, self.settings());
        let is_quick = text.len() <= INLINE_TEXT_BYTES_MAX && !text.contains('~') && !text.contains("label_replace");
        let Parsed { tree, lowered, regex_bytes } = if is_quick {
            parse_and_lower(text, &parser, &settings)?
        } else {
            let text = text.to_owned();
            on_task(self.engine.threads.as_ref(), async move { parse_and_lower(&text, &parser, &settings) }).await?
        };
        self.memory.charge_regexes(regex_bytes)?;
        Ok((tree, lowered))
    }
}

fn parse_and_lower(text: &str, parser: &ParserOptions, settings: &Settings) -> Result<Parsed, QueryError> {
    let work = || -> Result<_, QueryError> {
        let tree = pharos_promql::parse_expr(text, parser).map_err(|errors| QueryError::Parse(errors.to_string()))?;
        let lowered = lower(&tree, settings)?;
        Ok((tree, lowered))
    };
    let (parsed, regex_bytes) =
        regex::with_budget(REQUEST_BYTES_MAX, work).map_err(|error| QueryError::Parse(error.to_string()))?;
    let (tree, lowered) = parsed?;
    Ok(Parsed { tree, lowered, regex_bytes })
}
