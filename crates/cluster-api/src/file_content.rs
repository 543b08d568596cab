//! Inline file content in a KubeadmConfig.

use std::io::Read as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use serde_json::{Value, json};

/// Cluster API's limit on `content`.
pub(crate) const MAX_INLINE: usize = 10_240;
/// Larger files do not fit into user-data.
const MAX_DECODED: u64 = 1 << 20;

/// Returns whether cloud-init would expand the text: Cluster API's user-data is a Jinja template.
pub(crate) fn is_jinja(text: &str) -> bool {
    ["{{", "{%", "{#"].iter().any(|open| text.contains(open))
}

/// The most readable `content` and `encoding` that preserve the bytes; `None` if they do not fit.
pub(crate) fn encode(bytes: &[u8]) -> Option<Value> {
    if bytes.is_empty() {
        return Some(json!({}));
    }
    if let Ok(text) = str::from_utf8(bytes)
        && text.len() <= MAX_INLINE
        && survives_block_scalar(text)
    {
        return Some(json!({ "content": text }));
    }
    let encoded = |encoding: &str, bytes: &[u8]| {
        let content = STANDARD.encode(bytes);
        (content.len() <= MAX_INLINE).then(|| json!({ "encoding": encoding, "content": content }))
    };
    encoded("base64", bytes).or_else(|| {
        let mut packed = Vec::new();
        GzEncoder::new(bytes, Compression::best())
            .read_to_end(&mut packed)
            .ok()?;
        encoded("gzip+base64", &packed)
    })
}

/// Cluster API pastes plain content into a YAML block scalar.
fn survives_block_scalar(text: &str) -> bool {
    text.strip_suffix('\n') == Some(text.trim())
        && text.len() > 1
        && text.bytes().all(|byte| matches!(byte, b'\n' | b' '..=b'~'))
        && !is_jinja(text)
}

/// The text that an entry of `files` puts on the machine, unless it is binary or a template.
pub(crate) fn decode(file: &Value) -> Option<String> {
    let content = file["content"].as_str().unwrap_or_default();
    let bytes = || {
        STANDARD
            .decode(content.split_whitespace().collect::<String>())
            .ok()
    };
    match file["encoding"].as_str() {
        None if content.is_empty() => Some(String::new()),
        None if !is_jinja(content) => Some(format!("{}\n", content.trim_end_matches('\n'))),
        Some("base64") => String::from_utf8(bytes()?).ok(),
        Some("gzip+base64") => {
            let packed = bytes()?;
            let mut reader = GzDecoder::new(packed.as_slice()).take(MAX_DECODED);
            std::io::read_to_string(&mut reader)
                .ok()
                .filter(|_| reader.limit() > 0)
        }
        _ => None,
    }
}
