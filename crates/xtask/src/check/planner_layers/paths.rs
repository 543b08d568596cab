//! Finds the `crate::` and `super::` paths of a Rust file. It reads tokens, so it sees into macros.

/// What a file refers to.
#[derive(Default)]
pub struct Source<'a> {
    pub paths: Vec<Path<'a>>,
    /// The types that have an inherent `impl` here.
    pub impls: Vec<&'a str>,
}

/// A path from the crate's root.
pub struct Path<'a> {
    pub segments: Vec<&'a str>,
    pub is_reexport: bool,
}

/// Reads the file of `module`.
pub fn parse<'a>(module: &[&'a str], text: &'a str) -> Source<'a> {
    let (tokens, mut source) = (tokens(text), Source::default());
    // Each open brace, with its name if it starts an inline module.
    let mut braces = Vec::new();
    let mut rest = &tokens[..];
    while let [token, after @ ..] = rest {
        let before = &tokens[..tokens.len() - rest.len()];
        match (before, *token) {
            ([.., "mod", name], "{") => braces.push(Some(*name)),
            (_, "{") => braces.push(None),
            (_, "}") => braces.truncate(braces.len().saturating_sub(1)),
            ([] | [.., ";" | "{" | "}" | "]"], "impl") => source.impls.extend(inherent_type(after)),
            (_, "crate" | "super") if !matches!(before, [.., "pub", "("] | [.., "(", "in"]) => {
                let scope = module.iter().chain(braces.iter().flatten());
                let is_reexport = matches!(before, [.., "pub" | ")", "use"]);
                for segments in expand(scope.copied().collect(), &mut rest) {
                    source.paths.push(Path {
                        segments,
                        is_reexport,
                    });
                }
                continue;
            }
            _ => {}
        }
        rest = after;
    }
    source
}

/// Consumes a path, which may end in a group, and resolves it against `base`.
fn expand<'a>(mut base: Vec<&'a str>, rest: &mut &[&'a str]) -> Vec<Vec<&'a str>> {
    while let Some(&token) = rest.split_off_first() {
        match token {
            "crate" => base.clear(),
            "super" => base.truncate(base.len().saturating_sub(1)),
            "self" | "<" => {}
            "{" => return expand_group(&base, rest),
            name => base.push(name),
        }
        let ["::", after @ ..] = *rest else { break };
        *rest = after;
    }
    vec![base]
}

fn expand_group<'a>(base: &[&'a str], rest: &mut &[&'a str]) -> Vec<Vec<&'a str>> {
    let mut paths = Vec::new();
    loop {
        match *rest {
            [] | ["}", ..] => break,
            [",", after @ ..] | ["as", _, after @ ..] => *rest = after,
            _ => paths.extend(expand(base.to_vec(), rest)),
        }
    }
    rest.split_off_first();
    paths
}

/// Returns the type that follows `impl`, unless the block implements a trait.
fn inherent_type<'a>(tokens: &[&'a str]) -> Option<&'a str> {
    let (mut depth, mut name) = (0, None);
    for &token in tokens {
        match token {
            "{" | "where" => break,
            "for" => return None,
            "<" => depth += 1,
            ">" => depth -= 1,
            _ if depth == 0 => name = Some(token),
            _ => {}
        }
    }
    name
}

/// Splits code into words, literals and punctuation, without comments.
fn tokens(text: &str) -> Vec<&str> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest).unwrap_or(rest.len()));
        if !token.starts_with("//") && !token.starts_with("/*") {
            tokens.push(token);
        }
        rest = after.trim_start();
    }
    tokens
}

fn token_length(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| Some(from + text.get(from..)?.find(end)? + end.len());
    let word = text.find(|c: char| !c.is_alphanumeric() && c != '_')?;
    let quote = text.len() - text[word..].trim_start_matches('#').len();
    if matches!(&text[..word], "r" | "br" | "cr") && text[quote..].starts_with('"') {
        return through(quote + 1, &format!("\"{}", &text[word..quote]));
    }
    match text.as_bytes() {
        [b'/', b'/', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b':', b':', ..] | [b'-', b'>', ..] => Some(2),
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', ..] if text.chars().nth(2) == Some('\'') => through(1, "'"),
        bytes @ [b'"', ..] => {
            let mut end = 1;
            while *bytes.get(end)? != b'"' {
                end += if bytes[end] == b'\\' { 2 } else { 1 };
            }
            Some(end + 1)
        }
        _ => Some(word.max(text.chars().next()?.len_utf8())),
    }
}
