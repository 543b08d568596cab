//! Size limits that the CRDs and the operator share.

use schemars::Schema;
use schemars::transform::transform_subschemas;

/// Maximum number of workers in a guest, across all pools.
pub const MAX_WORKERS: u32 = 1000;
/// Maximum number of entries in a node selector, and of tolerations.
pub const MAX_PLACEMENT_TERMS: usize = 32;
/// Maximum length of a label, annotation or taint key, including its prefix.
pub const MAX_KEY: usize = 317;
/// Maximum length of a label or taint value.
pub const MAX_LABEL_VALUE: usize = 63;

/// Limits every string, list and map of a status. The limits are far above what the operator writes,
/// because a rejected status write would stall the object.
pub(crate) fn status(schema: &mut Schema) {
    let keyword = if schema.get("items").is_some() {
        Some(("maxItems", 10_000))
    } else if schema.get("additionalProperties").is_some() {
        Some(("maxProperties", 10_000))
    } else {
        // An optional string has the type ["string", "null"].
        let is_string = schema
            .get("type")
            .is_some_and(|t| t == "string" || t[0] == "string");
        let is_enum = schema.get("enum").or(schema.get("const")).is_some();
        (is_string && !is_enum).then_some(("maxLength", 32_768))
    };
    if let Some((keyword, limit)) = keyword {
        schema
            .ensure_object()
            .entry(keyword)
            .or_insert(limit.into());
    }
    transform_subschemas(&mut status, schema);
}
