//! Parses one read-only statement.
//!
//! DataFusion recurses over trees without checking its stack. The depth of a statement is therefore bounded here, so
//! that its author gets a reason instead of a crashed process: first on its tokens, and then on the syntax tree.

mod dialect;
mod tree_size;

use datafusion::sql::sqlparser::ast::Statement;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use self::dialect::BoundedDialect;
use crate::error::QueryError;

const TEXT_BYTES_MAX: usize = 64 << 10;
/// Each level of a tree needs an operator or a keyword, so this bounds the depth of chains such as `1 + 1 + …`.
const OPERATORS_MAX: usize = 2000;
const PARENTHESES_MAX: usize = 32;
/// The limit of the parser's own recursion, of which a subquery takes several levels.
const RECURSION_MAX: usize = 4 * PARENTHESES_MAX;

pub(super) fn parse(text: &str) -> Result<Statement, QueryError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(QueryError::Parse(format!("the statement is longer than {TEXT_BYTES_MAX} bytes")));
    }
    let dialect = BoundedDialect::default();
    let tokens = Tokenizer::new(&dialect, text).tokenize_with_location();
    let mut tokens = tokens.map_err(|error| error_at(error.location, &error.message))?;
    check_tokens(&tokens)?;
    // The parser would read `sum(CASE value WHEN …)` as the argument `CASE` with a value, as in `JSON_OBJECT`.
    for TokenWithSpan { token, .. } in &mut tokens {
        if let Token::Word(word) = token
            && word.keyword == Keyword::VALUE
        {
            word.keyword = Keyword::NoKeyword;
        }
    }
    let end = tokens.last().map_or(Location::new(1, 1), |last| last.span.end);
    tokens.push(TokenWithSpan::at(Token::EOF, end, end));

    let mut parser = Parser::new(&dialect).with_recursion_limit(RECURSION_MAX).with_tokens_with_locations(tokens);
    let start = parser.peek_token().span.start;
    let statement = parser.parse_statement();
    if dialect.is_exhausted() {
        return Err(syntax_error(ParserError::RecursionLimitExceeded, start));
    }
    let statement = statement.map_err(|error| syntax_error(error, end))?;
    while parser.consume_token(&Token::SemiColon) {}
    let rest = parser.peek_token();
    if rest.token != Token::EOF {
        return Err(error_at(rest.span.start, &format!("expected the end of the statement, found: {}", rest.token)));
    }
    tree_size::check(&statement).map_err(|reason| error_at(start, &reason))?;
    Ok(statement)
}

fn check_tokens(tokens: &[TokenWithSpan]) -> Result<(), QueryError> {
    let mut operators = 0;
    let mut depth = 0_usize;
    for TokenWithSpan { token, span } in tokens {
        match token {
            Token::Whitespace(_) | Token::Comma | Token::Number(..) | Token::SingleQuotedString(_) => {}
            Token::Word(word) if word.keyword == Keyword::NoKeyword => {}
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => operators += 1,
        }

        if depth > PARENTHESES_MAX {
            return Err(error_at(span.start, &format!("parentheses are nested more than {PARENTHESES_MAX} deep")));
        }
        if operators > OPERATORS_MAX {
            let reason = format!("the statement has more than {OPERATORS_MAX} operators and keywords");
            return Err(error_at(span.start, &reason));
        }
    }

    Ok(())
}

/// Moves the position, which the parser appends to its message, to the front.
fn syntax_error(error: ParserError, fallback: Location) -> QueryError {
    let message = match error {
        ParserError::TokenizerError(message) | ParserError::ParserError(message) => message,
        ParserError::RecursionLimitExceeded => "the statement is nested too deeply".to_owned(),
    };
    let located = message.rsplit_once(" at Line: ").and_then(|(reason, position)| {
        let (line, column) = position.split_once(", Column: ")?;
        Some(error_at(Location::new(line.parse().ok()?, column.parse().ok()?), reason))
    });
    located.unwrap_or_else(|| error_at(fallback, &message))
}

fn error_at(at: Location, reason: &str) -> QueryError {
    QueryError::Parse(format!("{}:{}: {reason}", at.line, at.column))
}
