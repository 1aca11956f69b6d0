//! Formats expressions over several lines, as the `format_query` endpoint does. An expression that fits on one line
//! stays on it. A longer one is split at its operator, parentheses or arguments, and indented.

use std::fmt::{self, Display, Write};

use crate::ast::{Aggregate, Binary, Call, Expr, ExprKind, Subquery, Unary};
use crate::printer::{Head, Left, Operator, Suffix};

/// The maximum length in bytes of an expression that stays on one line, excluding its indentation.
const LINE_BYTES_MAX: usize = 100;
const INDENT: &str = "  ";

impl Expr {
    /// Returns the expression formatted over one or more lines.
    pub fn pretty(&self) -> String {
        Layout::format(self, false)
    }

    /// Returns the same as [`Self::pretty`], but quotes only the names that need it since Prometheus 3.17.
    pub fn pretty_unquoted(&self) -> String {
        Layout::format(self, true)
    }
}

/// The writer of the formatted text. Each kind of node has its own method, to keep the stack frames of the recursion
/// small.
struct Layout {
    out: String,
    unquotes: bool,
}

impl Layout {
    fn format(expr: &Expr, unquotes: bool) -> String {
        let mut layout = Self { out: String::new(), unquotes };
        layout.expr(expr, 0);
        layout.out
    }

    fn indent(&mut self, level: usize) {
        self.out.extend(std::iter::repeat_n(INDENT, level));
    }

    /// Writes one expression at an indentation level. Level 0 is used when it continues its parent's line.
    fn expr(&mut self, expr: &Expr, level: usize) {
        match &expr.kind {
            ExprKind::Unary(unary) => self.unary(unary, level),
            // Prometheus does not indent a short subquery either.
            ExprKind::Subquery(_) if fits(expr, self.unquotes) => self.plain(expr, 0),
            _ if fits(expr, self.unquotes) => self.plain(expr, level),
            ExprKind::Aggregate(aggregate) => self.aggregate(aggregate, level),
            ExprKind::Binary(binary) => self.binary(binary, level),
            ExprKind::Call(call) => self.call(call, level),
            ExprKind::Paren(inner) => self.enclosed("", &[inner], level),
            ExprKind::Subquery(subquery) => self.subquery(subquery, level),
            _ => self.plain(expr, level),
        }
    }

    fn plain(&mut self, text: impl Display, level: usize) {
        self.indent(level);
        self.write(text);
    }

    fn write(&mut self, text: impl Display) {
        print(&mut self.out, text, self.unquotes).expect("a string takes all text");
    }

    /// Writes `head` and an opening parenthesis, then each part on its own line, then a closing parenthesis.
    fn enclosed(&mut self, head: impl Display, parts: &[&Expr], level: usize) {
        self.plain(head, level);
        self.out.push('(');
        for (i, part) in parts.iter().enumerate() {
            self.out.push_str(if i == 0 { "\n" } else { ",\n" });
            self.expr(part, level + 1);
        }
        self.out.push('\n');
        self.plain(")", level);
    }

    fn aggregate(&mut self, aggregate: &Aggregate, level: usize) {
        let parts: Vec<&Expr> = aggregate.param.as_deref().into_iter().chain([&*aggregate.expr]).collect();
        self.enclosed(Head(aggregate), &parts, level);
    }

    fn call(&mut self, call: &Call, level: usize) {
        let parts: Vec<&Expr> = call.args.iter().collect();
        self.enclosed(call.function.name, &parts, level);
    }

    fn binary(&mut self, binary: &Binary, level: usize) {
        match binary.lhs.kind {
            ExprKind::Number(_) => self.plain(Left(binary), level + 1),
            _ => self.expr(&binary.lhs, level + 1),
        }
        self.out.push('\n');
        self.plain(Operator(binary), level);
        self.out.push('\n');
        self.expr(&binary.rhs, level + 1);
    }

    fn subquery(&mut self, subquery: &Subquery, level: usize) {
        self.expr(&subquery.expr, level);
        self.write(Suffix(subquery));
    }

    /// Writes a unary expression, with the sign between the indentation and the text of the operand.
    fn unary(&mut self, unary: &Unary, level: usize) {
        let begin = self.out.len();
        self.expr(&unary.expr, level);
        let operand = self.out.split_off(begin);
        self.plain(unary.op.as_str(), level);
        self.out.push_str(operand.trim());
    }
}

fn print(out: &mut impl Write, text: impl Display, unquotes: bool) -> fmt::Result {
    if unquotes { write!(out, "{text:#}") } else { write!(out, "{text}") }
}

/// Returns whether an expression fits on one line. It stops formatting as soon as the limit is exceeded.
fn fits(expr: &Expr, unquotes: bool) -> bool {
    struct Line {
        left: usize,
    }
    impl Write for Line {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.left = self.left.checked_sub(text.len()).ok_or(fmt::Error)?;
            Ok(())
        }
    }
    print(&mut Line { left: LINE_BYTES_MAX }, expr, unquotes).is_ok()
}
