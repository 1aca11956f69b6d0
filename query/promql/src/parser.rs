//! A recursive descent parser, with precedence climbing for operators.
//!
//! A syntax error names its context, such as "in aggregation" or "in offset". The innermost construct that defines a
//! context sets it, and other constructs inherit it. Tokens are read lazily, so that errors occur in the same order as
//! in Prometheus. The first syntax error stops the parser, but semantic errors do not.
//!
//! [`expr`] parses operators, [`call`] calls and aggregations, [`modifier`] the modifiers after a selector,
//! [`selector`] label matchers, [`duration`] duration expressions, and [`series`] the series descriptions of test
//! scripts. Types are checked in [`crate::check`].

mod call;
mod duration;
mod expr;
mod modifier;
mod selector;
mod series;

use crate::ast::{Expr, ExprKind, NumberLiteral};
use crate::error::{ParseError, ParseErrors, record};
use crate::lexer::Lexer;
use crate::span::Span;
use crate::token::{Token, TokenKind};
use crate::{DEPTH_MAX, NESTING_MAX, ParserOptions, TEXT_BYTES_MAX};

pub(crate) use series::parse_series;

/// The marker that parsing cannot continue. The reason is in [`Parser::errors`].
#[derive(Debug)]
struct ParseAborted;

type Parse<T> = Result<T, ParseAborted>;

/// The context that a syntax error names, and the input that was expected. Either may be empty.
#[derive(Clone, Copy, Debug)]
struct Context {
    within: &'static str,
    expected: &'static str,
}

impl Context {
    const NONE: Self = Self::new("", "");

    const fn new(within: &'static str, expected: &'static str) -> Self {
        Self { within, expected }
    }
}

/// An expression and its depth in nodes. It is boxed early, because it is moved through every level of the descent.
struct MeasuredExpr {
    expr: Box<Expr>,
    depth: usize,
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    input: &'a str,
    options: ParserOptions,
    /// The next token, if it has been peeked at.
    lookahead: Option<Token<'a>>,
    /// The end offset of the last number, duration or closing bracket that was read. Selectors, calls and aggregations
    /// end there.
    last_closing: usize,
    context: Context,
    /// The number of unfinished expressions that enclose the current one.
    nesting: usize,
    errors: Vec<ParseError>,
}

/// Parses an expression and checks its types.
pub(crate) fn parse(input: &str, options: &ParserOptions) -> Result<Expr, ParseErrors> {
    let mut parser = Parser::new(input, Lexer::new(input), options)?;
    let parsed = parser.whole_expression();
    let expr = parser.finish(parsed)?;
    crate::check::check(expr, input)
}

/// Parses a selector without offset, `@` or range.
pub(crate) fn parse_selector(input: &str, options: &ParserOptions) -> Result<Vec<pharos_model::Matcher>, ParseErrors> {
    let mut parser = Parser::new(input, Lexer::new(input), options)?;
    let parsed = parser.whole_selector();
    parser.finish(parsed)
}

impl<'a> Parser<'a> {
    fn new(input: &'a str, lexer: Lexer<'a>, options: &ParserOptions) -> Result<Self, ParseErrors> {
        let mut parser = Self {
            lexer,
            input,
            options: *options,
            lookahead: None,
            last_closing: 0,
            context: Context::NONE,
            nesting: 0,
            errors: Vec::new(),
        };
        if input.len() > TEXT_BYTES_MAX {
            parser.error(Span::default(), format!("text is {} bytes long, the limit is {TEXT_BYTES_MAX}", input.len()));
            return Err(ParseErrors(parser.errors));
        }
        Ok(parser)
    }

    /// Returns the result, or the errors if any were recorded.
    fn finish<T>(self, parsed: Parse<T>) -> Result<T, ParseErrors> {
        match parsed {
            Ok(result) if self.errors.is_empty() => Ok(result),
            Ok(_) | Err(ParseAborted) => Err(ParseErrors(self.errors)),
        }
    }

    fn error(&mut self, span: Span, message: impl Into<String>) {
        record(&mut self.errors, self.input, span, message);
    }

    /// Returns the next token without consuming it.
    fn peek(&mut self) -> Parse<Token<'a>> {
        if let Some(token) = self.lookahead {
            return Ok(token);
        }

        loop {
            match self.lexer.next_token() {
                Ok(token) if token.kind == TokenKind::Comment => {}
                Ok(token) => {
                    use TokenKind as T;
                    if matches!(token.kind, T::RightBrace | T::RightParen | T::RightBracket | T::Duration | T::Number) {
                        self.last_closing = token.start + token.text.len();
                    }
                    self.lookahead = Some(token);
                    return Ok(token);
                }
                Err(error) => {
                    self.error(Span::new(error.start, self.input.len()), error.message);
                    return Err(ParseAborted);
                }
            }
        }
    }

    fn peek_kind(&mut self) -> Parse<TokenKind> {
        Ok(self.peek()?.kind)
    }

    /// Consumes the next token.
    fn take(&mut self) -> Parse<Token<'a>> {
        let token = self.peek()?;
        self.lookahead = None;
        Ok(token)
    }

    /// Consumes the next token if it is of the given kind.
    fn take_if(&mut self, kind: TokenKind) -> Parse<Option<Token<'a>>> {
        if self.peek_kind()? == kind { self.take().map(Some) } else { Ok(None) }
    }

    /// Consumes a token of the given kind. Any other token is an error in the current context.
    fn expect(&mut self, kind: TokenKind) -> Parse<Token<'a>> {
        match self.take_if(kind)? {
            Some(token) => Ok(token),
            None => self.unexpected(),
        }
    }

    /// Consumes a token like [`Self::expect`], but reports an error in `context`.
    fn expect_in(&mut self, kind: TokenKind, context: Context) -> Parse<Token<'a>> {
        match self.take_if(kind)? {
            Some(token) => Ok(token),
            None => self.unexpected_in(context),
        }
    }

    /// Reports the next token as unexpected and aborts the parse.
    fn unexpected<T>(&mut self) -> Parse<T> {
        self.unexpected_in(self.context)
    }

    fn unexpected_in<T>(&mut self, context: Context) -> Parse<T> {
        let token = self.peek()?;
        let mut message = format!("unexpected {}", token.description());
        if !context.within.is_empty() {
            message.push_str(&format!(" in {}", context.within));
        }
        if !context.expected.is_empty() {
            message.push_str(&format!(", expected {}", context.expected));
        }
        self.error(token.span(), message);
        Err(ParseAborted)
    }

    /// Runs `parse` with `context` as the context of its errors.
    fn within<T>(&mut self, context: Context, parse: impl FnOnce(&mut Self) -> Parse<T>) -> Parse<T> {
        let outer = std::mem::replace(&mut self.context, context);
        let result = parse(self);
        self.context = outer;
        result
    }

    /// Enters a nested expression, or fails if the nesting is too deep. [`Self::leave`] exits it.
    fn enter(&mut self) -> Parse<()> {
        if self.nesting == NESTING_MAX {
            let span = self.peek()?.span();
            self.error(span, format!("expression is nested more than {NESTING_MAX} levels deep"));
            return Err(ParseAborted);
        }
        self.nesting += 1;
        Ok(())
    }

    fn leave(&mut self) {
        self.nesting -= 1;
    }

    fn too_deep<T>(&mut self, span: Span) -> Parse<T> {
        self.error(span, format!("expression has more than {DEPTH_MAX} levels"));
        Err(ParseAborted)
    }

    /// Builds a node whose deepest child has `depth` levels. Fails if the tree becomes too deep.
    fn tree(&mut self, span: Span, kind: ExprKind, depth: usize) -> Parse<MeasuredExpr> {
        if depth >= DEPTH_MAX {
            return self.too_deep(span);
        }
        Ok(MeasuredExpr { expr: Box::new(Expr::new(span, kind)), depth: depth + 1 })
    }

    /// Returns a substitute for an expression whose error was already recorded, so that parsing can continue.
    fn placeholder(&mut self, span: Span) -> MeasuredExpr {
        debug_assert!(!self.errors.is_empty(), "a placeholder never reaches a caller");
        let zero = ExprKind::Number(NumberLiteral { value: 0.0, is_duration: false });
        MeasuredExpr { expr: Box::new(Expr::new(span, zero)), depth: 1 }
    }

    fn whole_expression(&mut self) -> Parse<Expr> {
        if self.peek_kind()? == TokenKind::Eof {
            self.error(Span::default(), "no expression found in input");
            return Err(ParseAborted);
        }
        let tree = self.expression()?;
        self.expect(TokenKind::Eof)?;
        Ok(*tree.expr)
    }

    fn whole_selector(&mut self) -> Parse<Vec<pharos_model::Matcher>> {
        let (_, selector) = self.vector_selector()?;
        self.expect(TokenKind::Eof)?;
        Ok(selector.matchers)
    }
}
