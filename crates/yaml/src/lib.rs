//! Reads YAML as Kubernetes and cloud-init do, and writes YAML from which they read every string
//! unchanged.

use std::borrow::Cow;
use std::fmt::Write as _;

use serde::Serialize;
use serde_json::Value;
use serde_saphyr::budget::EnforcingPolicy;
use serde_saphyr::{DuplicateKeyPolicy, Options};

/// Limit on the keys and values of one document, with its aliases expanded.
pub const MAX_NODES: usize = 1_000_000;
/// Limit on the nesting of a document. CRD schemas nest deeply.
pub const MAX_DEPTH: usize = 100;
/// Limit on the size of a file, and on the text of one document with its aliases expanded.
pub const MAX_BYTES: usize = 64 << 20;

/// Returns the parser's options for all text that people write.
///
/// Only the size of a document is limited, not the number of documents, comments or aliases.
pub fn options() -> Options {
    serde_saphyr::options! {
        // In YAML 1.1, 0644 is octal.
        legacy_octal_numbers: true,
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        // The text may hold credentials.
        with_snippet: false,
        emit_comments: false,
        budget_scope: EnforcingPolicy::PerDocument,
        budget: serde_saphyr::budget! {
            max_nodes: MAX_NODES,
            max_depth: MAX_DEPTH,
            max_total_scalar_bytes: MAX_BYTES,
            max_events: usize::MAX,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            max_merge_keys: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
    }
}

/// Makes JSON safe for a YAML parser. The result is still JSON, with the same value.
///
/// JSON leaves these characters unescaped, but YAML rejects them or reads them as line breaks.
/// Others stay as they are, because YAML has no surrogate pairs.
pub fn from_json(json: &str) -> Cow<'_, str> {
    let needs_escape = |character| {
        matches!(
            character,
            '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}'
        )
    };
    let count = json.matches(needs_escape).count();
    if count == 0 {
        return Cow::Borrowed(json);
    }
    // Growing would leave copies of a secret in memory.
    let mut text = String::with_capacity(json.len() + count * r"\u0000".len());
    for character in json.chars() {
        if needs_escape(character) {
            let _ = write!(text, "\\u{:04x}", u32::from(character));
        } else {
            text.push(character);
        }
    }
    Cow::Owned(text)
}

/// Serializes a value in block style.
pub fn to_string<T: Serialize>(value: &T) -> Result<String, serde_saphyr::SerializeError> {
    let is_safe = serde_json::to_value(value).is_ok_and(|value| suits_block_scalars(&value));
    let options = serde_saphyr::ser_options! { prefer_block_scalars: is_safe };
    serde_saphyr::to_string_with_options(value, options)
}

/// Parsers disagree on the indentation of a block scalar that starts with whitespace.
fn suits_block_scalars(value: &Value) -> bool {
    match value {
        Value::String(text) => !(text.contains('\n') && text.starts_with(char::is_whitespace)),
        Value::Array(items) => items.iter().all(suits_block_scalars),
        Value::Object(fields) => fields.values().all(suits_block_scalars),
        Value::Null | Value::Bool(_) | Value::Number(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_keeps_the_value_of_every_character() {
        let all: String = (char::MIN..=char::MAX).collect();
        let json = Value::from(all.as_str()).to_string();
        assert_eq!(
            serde_json::from_str::<String>(&from_json(&json)).unwrap(),
            all
        );
    }

    #[test]
    fn ordinary_text_stays_readable() {
        assert_eq!(from_json("\"é😀\u{80}\""), "\"é😀\\u0080\"");
        let yaml = to_string(&serde_json::json!({ "a": "b\n  c\n" })).unwrap();
        assert_eq!(yaml, "a: |\n  b\n    c\n");
    }
}
