//! Query parameters of a container log request.

/// The supported log request parameters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogQuery {
    tail_lines: Option<usize>,
    limit_bytes: Option<usize>,
    /// Return the log of the previous run.
    pub previous: bool,
    /// Stream new output.
    pub follow: bool,
}

impl LogQuery {
    /// Parses a URL query string.
    pub fn parse(query: &str) -> Self {
        let mut parsed = Self::default();
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            match name {
                "tailLines" => parsed.tail_lines = value.parse().ok(),
                "limitBytes" => parsed.limit_bytes = value.parse().ok(),
                "follow" => parsed.follow = value == "true",
                "previous" => parsed.previous = value == "true",
                _ => {}
            }
        }
        parsed
    }

    /// Applies `tailLines` and `limitBytes` to `log`.
    pub fn select(&self, log: &[u8]) -> Vec<u8> {
        let tail = match self.tail_lines {
            None => log,
            Some(0) => &[],
            Some(lines) => {
                let body = log.strip_suffix(b"\n").unwrap_or(log);
                let start = body
                    .iter()
                    .enumerate()
                    .rev()
                    .filter(|(_, byte)| **byte == b'\n')
                    .nth(lines - 1)
                    .map_or(0, |(index, _)| index + 1);
                log.get(start..).unwrap_or_default()
            }
        };
        let limit = self.limit_bytes.unwrap_or(tail.len()).min(tail.len());
        tail.get(..limit).unwrap_or_default().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::LogQuery;

    fn select(query: &str, log: &str) -> String {
        String::from_utf8(LogQuery::parse(query).select(log.as_bytes())).unwrap()
    }

    #[test]
    fn selects_tail_lines() {
        let log = "one\ntwo\nthree\n";
        assert_eq!(select("", log), log);
        assert_eq!(select("tailLines=2", log), "two\nthree\n");
        assert_eq!(select("tailLines=9", log), log);
        assert_eq!(select("tailLines=0", log), "");
        assert_eq!(select("tailLines=1", "no end"), "no end");
    }

    #[test]
    fn limit_applies_after_tail() {
        assert_eq!(select("tailLines=1&limitBytes=2", "one\ntwo\n"), "tw");
    }

    #[test]
    fn parses_previous() {
        assert!(LogQuery::parse("previous=true&tailLines=1").previous);
    }
}
