//! The UTF-8 matcher grammar. Names and values may be any string, and need double quotes if they contain a reserved
//! character.

use pharos_model::escapes::unescape;
use pharos_model::matcher::{MatchOp, Matcher};

use super::MatcherError;
use super::lex::{Kind, Lexer, Token};

pub(super) fn matcher(text: &str) -> Result<Matcher, MatcherError> {
    let mut matchers = matchers(text)?;
    match (matchers.pop(), matchers.len()) {
        (Some(only), 0) => Ok(only),
        (None, _) => Err(MatcherError("no matchers".to_owned())),
        (Some(_), others) => Err(MatcherError(format!("expected 1 matcher, found {}", others + 1))),
    }
}

pub(super) fn matchers(text: &str) -> Result<Vec<Matcher>, MatcherError> {
    let mut lexer = Lexer::new(text);
    let mut matchers = Vec::new();
    let is_braced = lexer.peek()?.is_some_and(|token| token.kind == Kind::OpenBrace);
    if is_braced {
        lexer.next()?;
    }

    let mut has_more = lexer.peek()?.is_some_and(|token| token.kind != Kind::CloseBrace);
    while has_more {
        matchers.push(one(&mut lexer)?);
        let end = expect_or_end(&lexer, &[Kind::Comma, Kind::CloseBrace], "expected a comma or close brace")?;
        has_more = end == Some(Kind::Comma);
        if has_more {
            lexer.next()?;
            let allowed = [Kind::CloseBrace, Kind::Unquoted, Kind::Quoted];
            let next = expect_or_end(&lexer, &allowed, "expected a matcher or close brace after comma")?;
            has_more = matches!(next, Some(Kind::Unquoted | Kind::Quoted));
        }
    }

    end(&mut lexer, is_braced)?;
    Ok(matchers)
}

fn one(lexer: &mut Lexer<'_>) -> Result<Matcher, MatcherError> {
    let texts = [Kind::Quoted, Kind::Unquoted];
    let name = unquoted(expect(lexer, &texts, "expected label name")?)?;
    let op = expect(lexer, &[Kind::Operator], "expected an operator such as '=', '!=', '=~' or '!~'")?;
    let op = match op.text {
        "=" => MatchOp::Equal,
        "!=" => MatchOp::NotEqual,
        "=~" => MatchOp::Regex,
        _ => MatchOp::NotRegex,
    };
    let value = unquoted(expect(lexer, &texts, "expected label value")?)?;
    super::matcher(op, &name, &value).map_err(|error| MatcherError(format!("failed to create matcher: {error}")))
}

fn end(lexer: &mut Lexer<'_>, is_braced: bool) -> Result<(), MatcherError> {
    let column = lexer.column();
    let next = lexer.next();
    let is_closed = matches!(&next, Ok(Some(token)) if token.kind == Kind::CloseBrace);
    match (is_braced, is_closed) {
        (true, false) => {
            let found = match next {
                Ok(None) => "end of input".to_owned(),
                Ok(Some(token)) => unexpected(&token),
                Err(error) => error.0,
            };
            return Err(MatcherError(format!("0:{column}: {found}: expected close brace")));
        }
        (false, true) => return Err(MatcherError(format!("0:{}: }}: expected opening brace", lexer.column()))),
        (false, false) => return Ok(()),
        (true, true) => {}
    }

    match lexer.next() {
        Ok(None) => Ok(()),
        Ok(Some(token)) => Err(MatcherError(format!("{}: {}: expected end of input", token.span(), token.text))),
        Err(error) => Err(MatcherError(format!("{error}: expected end of input"))),
    }
}

fn expect<'t>(lexer: &mut Lexer<'t>, kinds: &[Kind], reason: &str) -> Result<Token<'t>, MatcherError> {
    match expect_or_end(lexer, kinds, reason)? {
        Some(_) => Ok(lexer.next()?.expect("it was looked at")),
        None => Err(MatcherError(format!("end of input: {reason}"))),
    }
}

/// Returns the kind of the next token, which must be one of `kinds`, or `None` at the end of the input.
fn expect_or_end(lexer: &Lexer<'_>, kinds: &[Kind], reason: &str) -> Result<Option<Kind>, MatcherError> {
    match lexer.peek() {
        Ok(None) => Ok(None),
        Ok(Some(token)) if kinds.contains(&token.kind) => Ok(Some(token.kind)),
        Ok(Some(token)) => Err(MatcherError(format!("{}: {reason}", unexpected(&token)))),
        Err(error) => Err(MatcherError(format!("{error}: {reason}"))),
    }
}

fn unexpected(token: &Token<'_>) -> String {
    format!("{}: unexpected {}", token.span(), token.text)
}

fn unquoted(token: Token<'_>) -> Result<String, MatcherError> {
    if token.kind == Kind::Unquoted {
        return Ok(token.text.to_owned());
    }
    let inner = &token.text[1..token.text.len() - 1];
    let text = if inner.contains('\n') { None } else { unescape(inner, b'"') };
    text.and_then(|bytes| String::from_utf8(bytes).ok())
        .ok_or_else(|| MatcherError(format!("{}: {}: invalid input", token.span(), token.text)))
}
