//! JSON pointers (RFC 6901) for map keys that need escaping.

/// Returns the pointer to a label.
pub fn label(key: &str) -> String {
    entry("/metadata/labels", key)
}

/// Returns the pointer to an annotation.
pub fn annotation(key: &str) -> String {
    entry("/metadata/annotations", key)
}

/// Returns the pointer to `key` in the map at `map`.
pub fn entry(map: &str, key: &str) -> String {
    format!("{map}/{}", key.replace('~', "~0").replace('/', "~1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_slashes_and_tildes() {
        assert_eq!(label("a.b/c~d"), "/metadata/labels/a.b~1c~0d");
    }
}
