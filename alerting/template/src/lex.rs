//! The template lexer. Spaces are tokens too, because `.a .b` is two operands and `.a.b` is one.

use std::ops::Range;

use pharos_model::labels::quote;

const OPEN: &str = "{{";
const CLOSE: &str = "}}";
/// The trim marker. Next to a delimiter and separated from the action by a space, it trims whitespace from the adjacent
/// text.
const TRIM: &str = "-";
const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Open,
    Close,
    Space,
    Pipe,
    OpenParen,
    CloseParen,
    Declare,
    Assign,
    /// Any other printable character: either a comma between variables, or an error.
    Other,
    Dot,
    Nil,
    Bool,
    /// `.name`
    Field,
    /// `$` or `$name`
    Variable,
    Function,
    Number,
    Character,
    Quoted,
    Raw,
    Keyword(Keyword),
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keyword {
    Block,
    Break,
    Continue,
    Define,
    Else,
    End,
    If,
    Range,
    Template,
    With,
}

#[derive(Clone, Debug)]
pub(crate) struct Token {
    pub(crate) kind: Kind,
    /// The token's byte range in the template.
    pub(crate) span: Range<usize>,
}

/// A lexical error and its position.
#[derive(Clone, Debug)]
pub(crate) struct LexError {
    pub(crate) message: String,
    pub(crate) at: usize,
}

/// Returns the tokens up to the end of `text`, or up to the first error.
pub(crate) fn tokens(text: &str) -> (Vec<Token>, Option<LexError>) {
    let mut lexer = Lexer { text, at: 0, parens: 0, tokens: Vec::new() };
    let error = lexer.run().err().map(|message| LexError { message, at: lexer.at.min(text.len()) });
    (lexer.tokens, error)
}

struct Lexer<'a> {
    text: &'a str,
    at: usize,
    /// The number of open parentheses in the current action.
    parens: usize,
    tokens: Vec<Token>,
}

impl<'a> Lexer<'a> {
    fn run(&mut self) -> Result<(), String> {
        while let Some(length) = self.rest().find(OPEN) {
            let action = self.at + length;
            let trims = starts_with_trim(&self.text[action + OPEN.len()..]);
            let text = &self.text[self.at..action];
            let recorded = if trims { text.trim_end_matches(SPACES) } else { text };
            self.push_text(recorded.len());
            self.at = action;
            self.action(trims)?;
        }
        self.push_text(self.rest().len());
        self.push(Kind::End, 0);
        Ok(())
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn push(&mut self, kind: Kind, length: usize) {
        self.tokens.push(Token { kind, span: self.at..self.at + length });
        self.at += length;
    }

    fn push_text(&mut self, length: usize) {
        if length > 0 {
            self.push(Kind::Text, length);
        }
    }

    /// Lexes an action or a comment, including both delimiters.
    fn action(&mut self, trims: bool) -> Result<(), String> {
        let open = self.at;
        self.at += OPEN.len() + if trims { TRIM.len() + 1 } else { 0 };
        if let Some(comment) = self.rest().strip_prefix("/*") {
            let end = comment.find("*/").ok_or("unclosed comment")?;
            self.at += "/*".len() + end + "*/".len();
            return if self.close(false) { Ok(()) } else { Err("comment ends before closing delimiter".to_owned()) };
        }

        self.tokens.push(Token { kind: Kind::Open, span: open..open + OPEN.len() });
        self.parens = 0;
        loop {
            if self.close(true) {
                if self.parens == 0 {
                    return Ok(());
                }
                self.tokens.pop();
                return Err("unclosed left paren".to_owned());
            }
            self.inside()?;
        }
    }

    /// Consumes a closing delimiter and the whitespace that it trims. Returns whether there was one.
    fn close(&mut self, is_token: bool) -> bool {
        let rest = self.rest();
        let trimming =
            rest.starts_with(SPACES) && rest[1..].strip_prefix(TRIM).is_some_and(|rest| rest.starts_with(CLOSE));
        if !trimming && !rest.starts_with(CLOSE) {
            return false;
        }
        self.at += if trimming { 1 + TRIM.len() } else { 0 };
        if is_token {
            self.push(Kind::Close, CLOSE.len());
        } else {
            self.at += CLOSE.len();
        }
        if trimming {
            self.at += self.rest().len() - self.rest().trim_start_matches(SPACES).len();
        }
        true
    }

    /// Lexes one token inside an action.
    fn inside(&mut self) -> Result<(), String> {
        let rest = self.rest();
        let first = rest.chars().next().ok_or("unclosed action")?;
        match first {
            ' ' | '\t' | '\r' | '\n' => self.push(Kind::Space, spaces_before_close(rest)),
            '=' => self.push(Kind::Assign, 1),
            ':' if rest.starts_with(":=") => self.push(Kind::Declare, 2),
            ':' => return Err("expected :=".to_owned()),
            '|' => self.push(Kind::Pipe, 1),
            '"' => self.push(Kind::Quoted, quoted_length(rest).ok_or("unterminated quoted string")?),
            '\'' => self.push(Kind::Character, quoted_length(rest).ok_or("unterminated character constant")?),
            '`' => {
                let length = rest[1..].find('`').ok_or("unterminated raw quoted string")?;
                self.push(Kind::Raw, length + 2);
            }
            '(' => {
                self.parens += 1;
                self.push(Kind::OpenParen, 1);
            }
            ')' => {
                self.parens = self.parens.checked_sub(1).ok_or("unexpected right paren")?;
                self.push(Kind::CloseParen, 1);
            }
            '$' => self.word(Kind::Variable)?,
            '.' if !rest[1..].starts_with(|c: char| c.is_ascii_digit()) => self.word(Kind::Field)?,
            '+' | '-' | '.' | '0'..='9' => self.number()?,
            c if is_word(c) => self.word(Kind::Function)?,
            c if c.is_ascii_graphic() => self.push(Kind::Other, 1),
            c => return Err(format!("unrecognized character in action: {}", code_point(c))),
        }

        Ok(())
    }

    /// Lexes a name, including a leading dot or dollar sign, and checks that a valid terminator follows.
    fn word(&mut self, kind: Kind) -> Result<(), String> {
        let rest = self.rest();
        let sign = usize::from(kind != Kind::Function);
        let length = rest[sign..].find(|c| !is_word(c)).map_or(rest.len(), |end| end + sign);
        let after = &rest[length..];
        if let Some(next) = after.chars().next().filter(|c| !" \t\r\n.,|:)(".contains(*c) && !after.starts_with(CLOSE))
        {
            self.at += length;
            return Err(format!("bad character {}", code_point(next)));
        }
        let kind = match (kind, &rest[..length]) {
            (Kind::Field, ".") => Kind::Dot,
            (Kind::Function, word) => kind_of_word(word),
            (kind, _) => kind,
        };
        self.push(kind, length);
        Ok(())
    }

    fn number(&mut self) -> Result<(), String> {
        let rest = self.rest();
        let length = number_length(rest);
        let written = &rest[..length];
        if let Some(next) = rest[length..].chars().next().filter(|next| is_word(*next)) {
            return Err(format!("bad number syntax: {}", quote(&rest[..length + next.len_utf8()])));
        }
        super::number::parse(written).map_err(|error| format!("{error}: {}", quote(written)))?;
        self.push(Kind::Number, length);
        Ok(())
    }
}

/// Returns the length of the number at the start of `text`.
fn number_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let run = |from: usize, is_digit: fn(&u8) -> bool| {
        from + bytes[from..].iter().take_while(|byte| is_digit(byte) || **byte == b'_').count()
    };

    let mut at = usize::from(text.starts_with(['+', '-']));
    let prefix = text[at..].get(..2).unwrap_or_default().to_ascii_lowercase();
    let (is_digit, exponent): (fn(&u8) -> bool, _) = match &*prefix {
        "0x" => (u8::is_ascii_hexdigit, Some(b'p')),
        "0o" => (|byte| (b'0'..b'8').contains(byte), None),
        "0b" => (|byte| matches!(byte, b'0' | b'1'), None),
        _ => (u8::is_ascii_digit, Some(b'e')),
    };

    at = run(at + if exponent == Some(b'e') { 0 } else { prefix.len() }, is_digit);
    if bytes.get(at) == Some(&b'.') {
        at = run(at + 1, is_digit);
    }
    if exponent.is_some() && bytes.get(at).map(u8::to_ascii_lowercase) == exponent {
        at += 1;
        at = run(at + usize::from(text[at..].starts_with(['+', '-'])), u8::is_ascii_digit);
    }
    at
}

fn starts_with_trim(after_open: &str) -> bool {
    after_open.strip_prefix(TRIM).is_some_and(|rest| rest.starts_with(SPACES))
}

/// Returns the number of leading spaces that do not belong to a closing delimiter.
fn spaces_before_close(rest: &str) -> usize {
    let after = rest.trim_start_matches(SPACES);
    let spaces = rest.len() - after.len();
    let closes = after.strip_prefix(TRIM).is_some_and(|rest| rest.starts_with(CLOSE));
    // The result is never 0, because `close` would already have consumed a single space with the delimiter.
    if closes { spaces - 1 } else { spaces }
}

/// Returns the length of a quoted string, including both quotes. The string must not contain a newline.
fn quoted_length(rest: &str) -> Option<usize> {
    let quote = rest.chars().next()?;
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            '\n' => return None,
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            c if c == quote => return Some(at + 1),
            _ => {}
        }
    }
    None
}

fn is_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

fn code_point(c: char) -> String {
    let code = u32::from(c);
    if c.is_control() { format!("U+{code:04X}") } else { format!("U+{code:04X} '{c}'") }
}

fn kind_of_word(word: &str) -> Kind {
    let keyword = match word {
        "true" | "false" => return Kind::Bool,
        "nil" => return Kind::Nil,
        "block" => Keyword::Block,
        "break" => Keyword::Break,
        "continue" => Keyword::Continue,
        "define" => Keyword::Define,
        "else" => Keyword::Else,
        "end" => Keyword::End,
        "if" => Keyword::If,
        "range" => Keyword::Range,
        "template" => Keyword::Template,
        "with" => Keyword::With,
        _ => return Kind::Function,
    };
    Kind::Keyword(keyword)
}
