//! Marks the text that a message quotes from a guest or a program, which can contain any secret.
//!
//! Every such text goes through [`quote`], and the plugin's `bundle` removes it with [`omit`]. A
//! message may lose its end. Any other cut must leave an ellipsis, as that of an Event does.

const OPEN: char = '«';
const CLOSE: char = '»';
const ELLIPSIS: char = '…';

/// Replaces what a bundle leaves out.
pub const OMITTED: &str = "(omitted)";

/// Returns `«text»`, on one line and with no mark inside.
pub fn quote(text: &str) -> String {
    let text = text.replace([OPEN, CLOSE], "\"").replace(['\n', '\r'], " ");
    format!("{OPEN}{text}{CLOSE}")
}

/// Splits a text that starts with a complete quotation into its content and the rest.
pub fn unquote(text: &str) -> Option<(&str, &str)> {
    let (content, rest) = text.strip_prefix(OPEN)?.split_once(CLOSE)?;
    (!content.contains([OPEN, ELLIPSIS])).then_some((content, rest))
}

/// Removes the quotations of one line, and all that follows a cut, which may have taken a mark.
pub fn omit(line: &str) -> String {
    let mut kept = String::new();
    let mut chars = line.chars();
    while let Some(next) = chars.next() {
        match next {
            OPEN => {
                kept += &quote(OMITTED);
                chars.find(|c| *c == CLOSE);
            }
            ELLIPSIS => return format!("{kept}{ELLIPSIS}"),
            _ => kept.push(next),
        }
    }
    kept
}
