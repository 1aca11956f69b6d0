//! Parses XML responses into JSON values.
//!
//! An element becomes an object of its child elements, or a string if it contains only text. Repeated elements become
//! an array. An attribute is stored next to its element, as `element@attribute`.

use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesStart, Event};
use serde_json::{Map, Value};

/// Maximum nesting depth of elements.
const DEPTH_MAX: usize = 64;

/// Parses a document whose root element is `root`. The content of elements named `raw` is kept verbatim.
pub(super) fn parse(text: &str, root: &str, raw: &str) -> Result<Value, String> {
    let mut parser = Parser { reader: Reader::from_str(text), raw };
    loop {
        match parser.next()? {
            Event::Start(start) if name(&start) == root => return parser.content(root == raw, DEPTH_MAX),
            Event::Empty(start) if name(&start) == root => return Ok(Value::Null),
            Event::Start(start) | Event::Empty(start) => {
                return Err(format!("expected the root element <{root}>, found <{}>", name(&start)));
            }
            Event::Eof => return Err("unexpected end of the XML document".to_owned()),
            _ => {}
        }
    }
}

/// Returns the list at `pointer`, treating a single element as a list of one.
pub(super) fn items<'a>(of: &'a Value, pointer: &str) -> &'a [Value] {
    match of.pointer(pointer) {
        Some(Value::Array(items)) => items,
        Some(one @ (Value::Object(_) | Value::String(_))) => std::slice::from_ref(one),
        _ => &[],
    }
}

struct Parser<'a> {
    reader: Reader<&'a [u8]>,
    raw: &'a str,
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Result<Event<'a>, String> {
        self.reader.read_event().map_err(|error| error.to_string())
    }

    /// Parses the content of the element that was just opened.
    fn content(&mut self, is_raw: bool, depth: usize) -> Result<Value, String> {
        if depth == 0 {
            return Err(format!("XML elements are nested more than {DEPTH_MAX} levels deep"));
        }

        let mut fields = Map::new();
        let mut text = String::new();
        loop {
            match self.next()? {
                Event::Start(start) => {
                    let name = name(&start);
                    let value = if is_raw {
                        let raw = self.reader.read_text(start.name()).map_err(|error| error.to_string())?;
                        Value::String(raw.into_owned())
                    } else {
                        self.content(name == self.raw, depth - 1)?
                    };
                    add(&mut fields, &start, value)?;
                }
                Event::Empty(start) => add(&mut fields, &start, Value::Null)?,
                Event::Text(part) => text += &part.decode().map_err(|error| error.to_string())?,
                Event::CData(part) => text += &part.decode().map_err(|error| error.to_string())?,
                Event::GeneralRef(part) => match part.resolve_char_ref().map_err(|error| error.to_string())? {
                    Some(char) => text.push(char),
                    None => {
                        let entity = part.decode().map_err(|error| error.to_string())?;
                        text +=
                            resolve_predefined_entity(&entity).ok_or_else(|| format!("unknown entity &{entity};"))?;
                    }
                },
                Event::End(_) if fields.is_empty() => return Ok(Value::String(text)),
                Event::End(_) => return Ok(Value::Object(fields)),
                Event::Eof => return Err("unexpected end of the XML document".to_owned()),
                Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
            }
        }
    }
}

fn name(start: &BytesStart<'_>) -> String {
    String::from_utf8_lossy(start.local_name().as_ref()).into_owned()
}

fn add(fields: &mut Map<String, Value>, start: &BytesStart<'_>, value: Value) -> Result<(), String> {
    let name = name(start);
    for attribute in start.attributes() {
        let attribute = attribute.map_err(|error| error.to_string())?;
        let key = String::from_utf8_lossy(attribute.key.local_name().as_ref()).into_owned();
        let value = attribute.unescape_value().map_err(|error| error.to_string())?;
        fields.insert(format!("{name}@{key}"), Value::String(value.into_owned()));
    }
    match fields.get_mut(&name) {
        None => drop(fields.insert(name, value)),
        Some(Value::Array(items)) => items.push(value),
        Some(first) => *first = Value::Array(vec![first.take(), value]),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn elements_become_objects_lists_and_texts() {
        let text = r#"<?xml version="1.0"?><a xmlns="x"><b>1 &lt; &#50;</b><b><![CDATA[<2>]]></b><c on="true">3</c><d/><e><f>g</f></e></a>"#;
        let expected = json!({ "b": ["1 < 2", "<2>"], "c": "3", "c@on": "true", "d": null, "e": { "f": "g" } });
        let found = parse(text, "a", "").unwrap();
        assert_eq!(found, expected);
        assert_eq!((items(&found, "/b").len(), items(&found, "/c").len(), items(&found, "/d").len()), (2, 1, 0));
        let found = parse("<a><m><k>a &amp; <b>c</b></k></m><n>&amp;</n></a>", "a", "m").unwrap();
        assert_eq!(found, json!({ "m": { "k": "a &amp; <b>c</b>" }, "n": "&" }));
    }

    #[test]
    fn half_a_document_and_others_are_refused() {
        let deep = "<a>".repeat(DEPTH_MAX + 1);
        for (text, problem) in [
            ("", "unexpected end of the XML document"),
            ("<a><b>1</b>", "unexpected end of the XML document"),
            ("<a><b>1", "unexpected end of the XML document"),
            ("<html><a/></html>", "expected the root element <a>, found <html>"),
            (&deep, "XML elements are nested more than 64 levels deep"),
        ] {
            assert_eq!(parse(text, "a", "").unwrap_err(), problem, "{text}");
        }
        assert!(parse("<a><b>1</a>", "a", "").is_err());
    }
}
