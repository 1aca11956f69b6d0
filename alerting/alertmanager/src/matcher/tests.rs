use super::*;

/// Parses `text` and returns the formatted matchers or the error.
fn read(text: &str, grammar: Grammar) -> String {
    match parse_matchers(text, grammar) {
        Ok(parsed) => display_all(&parsed.value),
        Err(error) => format!("error: {error}"),
    }
}

#[track_caller]
fn check(grammar: Grammar, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(read(text, grammar), *expected, "{text}");
    }
}

#[test]
fn all_grammars_parse_common_matchers() {
    let cases = [
        ("{}", ""),
        ("", ""),
        ("{severity=page}", r#"severity="page""#),
        (r#"{ team = "a" , team != "b", }"#, r#"team="a",team!="b""#),
        (r#"code=~"5..",path!~"/api/.+""#, r#"code=~"5..",path!~"/api/.+""#),
        (r#"{text="a, \"b\" \\ c"}"#, r#"text="a, \"b\" \\ c""#),
        (r#"{text="two\nlines"}"#, r#"text="two\nlines""#),
        (r#"{ort="köln"}"#, r#"ort="köln""#),
    ];
    for grammar in [Grammar::Either, Grammar::Utf8, Grammar::Classic] {
        check(grammar, &cases);
    }
}

#[test]
fn the_older_grammar_takes_values_without_quotes_and_stray_backslashes() {
    check(
        Grammar::Classic,
        &[
            ("a=", r#"a="""#),
            ("{a=,b=}}", r#"a="",b="}""#),
            (r"a=b\t", r#"a="b\\t""#),
            (r"a=b\", r#"a="b\\""#),
            (r#"a==\\=\=\""#, r#"a="=\\=\\=\"""#),
            ("a=~~~", r#"a=~"~~""#),
            (r#"a="b c"#, r#"error: matcher value contains unescaped double quote: "b c"#),
            (r#"a=b"c"#, r#"error: matcher value contains unescaped double quote: b"c"#),
            ("{,}", "error: bad matcher format: "),
            ("a,b=c", "error: bad matcher format: a"),
            ("a-b=c", "error: bad matcher format: a-b=c"),
            ("1a=c", "error: bad matcher format: 1a=c"),
        ],
    );
}

#[test]
fn the_newer_grammar_takes_names_of_any_text() {
    check(
        Grammar::Utf8,
        &[
            ("a-b.c=d", r#"a-b.c="d""#),
            (r#"{"with space"="x"}"#, r#""with space"="x""#),
            (r#"a="\u00fc\xc3\xbc""#, r#"a="üü""#),
            (",", "error: 0:1: unexpected ,: expected label name"),
            ("{,}", "error: 1:2: unexpected ,: expected label name"),
            ("{", "error: 0:1: end of input: expected close brace"),
            ("}", "error: 0:1: }: expected opening brace"),
            ("ä=b}", "error: 0:4: }: expected opening brace"),
            ("{a=b", "error: 0:4: end of input: expected close brace"),
            ("{a=b}c", "error: 5:6: c: expected end of input"),
            (r#"{a=:"b"}"#, r#"error: 4:7: unexpected "b": expected a comma or close brace"#),
            (r#"{a="b\w"}"#, r#"error: 3:8: "b\w": invalid input"#),
            (r#"{a="b}"#, r#"error: 3:6: "b}: missing end ": expected label value"#),
            (r"{a=b\n}", r"error: 4:5: \: invalid input: expected a comma or close brace"),
            ("a", "error: end of input: expected an operator such as '=', '!=', '=~' or '!~'"),
            (
                "a!",
                "error: 1:2: unexpected end of input, expected one of '=~': expected an operator such as '=', '!=', '=~' or '!~'",
            ),
            ("a=", "error: end of input: expected label value"),
        ],
    );
}

#[test]
fn where_the_grammars_differ_the_older_one_holds_and_a_remark_is_made() {
    let warning = |text| parse_matchers(text, Grammar::Either).unwrap().warning;
    assert_eq!(warning(r#"a="b""#), None);
    assert_eq!(warning("a-b=c"), None);
    assert_eq!(warning(r#"a="\x41""#), Some(GrammarWarning::Ambiguous));
    assert_eq!(read(r#"a="\x41""#, Grammar::Either), r#"a="\\x41""#);
    let Some(GrammarWarning::Incompatible { suggestion, .. }) = warning(r"a=~\d+,b=c") else { panic!("read by both") };
    assert_eq!(suggestion, r#"a=~"\\d+",b="c""#);
    assert_eq!(read("a=b c=d,{", Grammar::Either), "error: bad matcher format: {");
}

#[test]
fn a_single_matcher_has_no_braces_around_it() {
    let read = |text, grammar| parse_matcher(text, grammar).map(|parsed| DisplayMatcher(&parsed.value).to_string());
    let rejected = |text: &str| Err(MatcherError(text.to_owned()));
    assert_eq!(read("a=b", Grammar::Either), Ok(r#"a="b""#.to_owned()));
    assert_eq!(read("{a=b}", Grammar::Either), rejected("unexpected open or close brace: {a=b}"));
    assert_eq!(read("a=b,c=d", Grammar::Utf8), rejected("expected 1 matcher, found 2"));
    assert_eq!(read("", Grammar::Utf8), rejected("no matchers"));
    assert_eq!(read("a=b,c=d", Grammar::Classic), Ok(r#"a="b,c=d""#.to_owned()));
}

#[test]
fn a_regex_is_anchored_and_its_dots_take_no_newline() {
    let matcher = |value| matcher(MatchOp::Regex, "a", value).unwrap();
    assert!(matcher("b.*").matches("bcd") && !matcher("b.*").matches("abcd"));
    assert!(!matcher("b.*").matches("b\n") && matcher("(?s)b.*").matches("b\n"));
    assert!(matcher("a|b").matches("b") && !matcher("a|b").matches("ab"));
    assert_eq!(matcher("b.*").value, "b.*");
}

#[test]
fn a_pattern_that_is_none_says_so_in_either_grammar() {
    check(Grammar::Classic, &[("a=~b[c", "error: error parsing regexp: missing closing ]: `[c`")]);
    check(
        Grammar::Utf8,
        &[("a=~b[c", "error: failed to create matcher: error parsing regexp: missing closing ]: `[c`")],
    );
}

#[test]
fn sorted_by_name_then_value_then_kind() {
    let mut matchers = parse_matchers("b=x,a!=z,a=z,a=~y", Grammar::Classic).unwrap().value;
    sort(&mut matchers);
    assert_eq!(display_all(&matchers), r#"a=~"y",a="z",a!="z",b="x""#);
}
