//! Finds literal text that a label value must contain in order to satisfy a matcher.
//!
//! It reads the text of a pattern, so the pattern need not be compiled. It finds nothing in a pattern with syntax that it
//! does not know, such as flags. Finding too little only costs comparisons.

use pharos_model::{MatchOp, Matcher};

/// The marks that enclose a value, so that a literal can be tied to its start or its end. UTF-8 never has these bytes.
pub(super) const START: u8 = 0xff;
pub(super) const END: u8 = 0xfe;

/// Maximum number of literals in a condition.
const LITERALS_MAX: usize = 32;
/// Maximum length of the text before a group that is repeated in the literals of each of its alternatives.
const INHERITED_BYTES_MAX: usize = 64;
const NESTING_MAX: usize = 16;

/// Literals of which the marked value must contain at least one. The empty value contains none of them.
pub(super) type Condition = Vec<Vec<u8>>;

/// Returns conditions that all hold for each value which satisfies the matcher.
pub(super) fn conditions(matcher: &Matcher) -> Vec<Condition> {
    match matcher.op {
        MatchOp::Equal => condition(marked(&matcher.value)).into_iter().collect(),
        MatchOp::Regex => Scanner { rest: &matcher.value }.alternatives(&[START], 0).unwrap_or_default(),
        MatchOp::NotEqual | MatchOp::NotRegex => Vec::new(),
    }
}

pub(super) fn marked(value: &str) -> Vec<u8> {
    [&[START], value.as_bytes(), &[END]].concat()
}

/// Returns the length of the shortest literal. Longer literals occur in fewer values.
pub(super) fn strength(condition: &Condition) -> usize {
    condition.iter().map(Vec::len).min().unwrap_or(0)
}

fn condition(literal: Vec<u8>) -> Option<Condition> {
    literal.iter().any(|byte| ![START, END].contains(byte)).then(|| vec![literal])
}

/// Reads a valid pattern. Its methods return `None` for unknown syntax.
struct Scanner<'a> {
    rest: &'a str,
}

enum Atom {
    Literal(char),
    Group(Vec<Condition>),
    Other,
}

impl Scanner<'_> {
    /// Reads up to the end of the group or the pattern. `before` is the text that directly precedes the alternatives.
    fn alternatives(&mut self, before: &[u8], depth: usize) -> Option<Vec<Condition>> {
        let first = self.sequence(before, depth)?;
        if !self.rest.starts_with('|') {
            return Some(first);
        }

        let mut alternatives = vec![first];
        while self.skip("|") {
            alternatives.push(self.sequence(before, depth)?);
        }
        let strongest = alternatives.into_iter().map(|conditions| conditions.into_iter().max_by_key(strength));
        let any = strongest.collect::<Option<Vec<Condition>>>().map(|conditions| conditions.concat());
        Some(any.into_iter().filter(|literals| literals.len() <= LITERALS_MAX).collect())
    }

    fn sequence(&mut self, before: &[u8], depth: usize) -> Option<Vec<Condition>> {
        let mut conditions = Vec::new();
        let mut literal = before.to_vec();
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let atom = self.atom(&literal, depth)?;
            let atom = if self.skip_repetitions() { Atom::Other } else { atom };
            match atom {
                Atom::Literal(letter) => literal.extend(letter.encode_utf8(&mut [0; 4]).bytes()),
                Atom::Group(inner) => {
                    conditions.extend(condition(std::mem::take(&mut literal)).into_iter().chain(inner))
                }
                Atom::Other => conditions.extend(condition(std::mem::take(&mut literal))),
            }
        }
        if depth == 0 {
            literal.push(END);
        }
        conditions.extend(condition(literal));
        Some(conditions)
    }

    fn atom(&mut self, before: &[u8], depth: usize) -> Option<Atom> {
        match self.letter()? {
            '\\' => match self.letter()? {
                letter if letter.is_ascii_punctuation() => Some(Atom::Literal(letter)),
                letter => "dDsSwWbB".contains(letter).then_some(Atom::Other),
            },
            '(' if depth < NESTING_MAX => {
                // After any other `(?`, the question mark is unknown syntax.
                self.skip("?:");
                let inherited = if before.len() <= INHERITED_BYTES_MAX { before } else { &[] };
                let conditions = self.alternatives(inherited, depth + 1)?;
                self.skip(")").then_some(Atom::Group(conditions))
            }
            '[' => self.skip_class().map(|()| Atom::Other),
            '.' | '^' | '$' => Some(Atom::Other),
            '(' | '{' | '?' | '*' | '+' => None,
            letter => Some(Atom::Literal(letter)),
        }
    }

    fn skip_class(&mut self) -> Option<()> {
        self.skip("^");
        // In the first place, the bracket is a member.
        self.skip("]");
        loop {
            match self.letter()? {
                ']' => return Some(()),
                '[' => return None,
                '\\' => _ = self.letter()?,
                _ => {}
            }
        }
    }

    /// Skips operators such as `*` and `{2,3}`, and returns whether there was one.
    fn skip_repetitions(&mut self) -> bool {
        let is_count = |letter: char| letter.is_ascii_digit() || letter == ',';
        let length = self.rest.len();
        loop {
            let counted = self.rest.strip_prefix('{').and_then(|it| it.trim_start_matches(is_count).strip_prefix('}'));
            match counted.or_else(|| self.rest.strip_prefix(['?', '*', '+'])) {
                Some(rest) => self.rest = rest,
                None => return self.rest.len() < length,
            }
        }
    }

    fn skip(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).inspect(|rest| self.rest = rest).is_some()
    }

    fn letter(&mut self) -> Option<char> {
        let mut letters = self.rest.chars();
        let letter = letters.next();
        self.rest = letters.as_str();
        letter
    }
}
