//! Parsing of the text that users put into add-ons.

use std::io::Read as _;

use guestcluster_planner::features::addons::manifest::{Usage, parse};
use guestcluster_planner::model::addons::{Addon, Source};
use rstest::rstest;
use serde_json::{Value, json};

const YAML: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
const JSON: &str = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}"#;

fn parsed(
    source: fn(String, String) -> Source,
    content: impl Into<Vec<u8>>,
) -> Result<Vec<Value>, String> {
    let addon = Addon {
        name: "web".to_owned(),
        source: source("n".to_owned(), "s".to_owned()),
        prune: None,
    };
    let files = [("f".to_owned(), content.into())].into();
    let variables = [("API_PORT", "6443".to_owned())].into();
    let manifests = parse(&addon, &files, &variables, &mut Usage::default())?;
    Ok(manifests
        .iter()
        .flat_map(|manifest| manifest.body.parse::<Value>())
        .collect())
}

fn gzip(text: &str) -> Vec<u8> {
    let encoder = flate2::read::GzEncoder::new(text.as_bytes(), flate2::Compression::fast());
    std::io::BufReader::new(encoder).bytes().flatten().collect()
}

#[rstest]
#[case::empty_documents(format!("---\n# c\n---\n{YAML}---\n\n---\nnull\n--- # c\n{YAML}...\n"), 2)]
#[case::long_comment(YAML.to_owned() + &"# c\n".repeat(5000), 1)]
#[case::bom(format!("\u{feff}{YAML}---\n\u{feff}{YAML}"), 2)]
#[case::crlf(format!("{YAML}---\n{YAML}").replace('\n', "\r\n"), 2)]
#[case::utf16(format!("\u{feff}{YAML}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(), 1)]
#[case::gzipped(gzip(YAML), 1)]
#[case::json_stream(format!("{JSON}{JSON}\n{JSON}\n"), 3)]
#[case::json_with_tabs(JSON.replace(',', ",\n\t"), 1)]
#[case::lists(format!("kind: List\nitems: [{JSON}, {{kind: ConfigMapList, items: [{JSON}]}}]\n---\nkind: List\nitems:"), 2)]
#[case::repeated_key(format!("kind: Pod\n{YAML}"), 1)]
#[case::from_kubectl_get(YAML.replace('}', ", uid: u, resourceVersion: '1', labels: null}\nstatus: {}"), 1)]
fn reads_common_spellings(#[case] content: impl Into<Vec<u8>>, #[case] count: usize) {
    let mut expected: Value = JSON.parse().unwrap();
    expected["metadata"]["labels"] = json!({ "guestcluster.dev/addon-name": "web" });
    assert_eq!(
        parsed(Source::ConfigMap, content).unwrap(),
        vec![expected; count]
    );
}

#[rstest]
#[case("'${HOME} $A ${B:-x} $(C) $$ ${'", json!("${HOME} $A ${B:-x} $(C) $$ ${"))]
#[case("'${GUESTCLUSTER_API_PORT}'", json!("6443"))]
#[case("${GUESTCLUSTER_API_PORT}", json!(6443))]
#[case("$${GUESTCLUSTER_API_PORT}", json!("${GUESTCLUSTER_API_PORT}"))]
#[case("|\r\n  é\r\n  ---\r\n", json!("é\n---\n"))]
#[case("0644", json!(420))]
#[case("{53: a, b: 10.0.0.1, c: =, d: 2026-01-01}", json!({ "53": "a", "b": "10.0.0.1", "c": "=", "d": "2026-01-01" }))]
fn keeps_values(#[case] text: &str, #[case] expected: Value) {
    assert_eq!(
        parsed(Source::ConfigMap, format!("{YAML}value: {text}")).unwrap()[0]["value"],
        expected
    );
}

#[rstest]
#[case("# nothing\n", "no objects")]
#[case("Error: chart not found", "key f: document 1: kind must be set")]
#[case("a: ${GUESTCLUSTER_MTU}", "needs network.mtu.machine")]
#[case("[1]", "kind must be set")]
#[case(format!("{YAML}a: [b"), "invalid YAML")]
#[case(YAML.replace("name", "generateName"), "metadata.name must be set")]
#[case(YAML.replace("a}", "a/b}"), "metadata.name must have")]
#[case(YAML.replace('}', ", labels: [a]}"), "labels must be a map")]
#[case(format!("{YAML}a: ${{GUESTCLUSTER_PORT}}"), "line 4: unknown variable")]
#[case(vec![b'a', 0xe9], "use UTF-8")]
#[case(&gzip(YAML)[..20], "invalid gzip")]
#[case(gzip(&" ".repeat(1 << 20)).repeat(9), "limit of 8 MiB")]
#[case(format!("---\n{YAML}").repeat(1001), "limit of 1000 objects")]
#[case(format!("{YAML}a: &a {}\nb: [{}]", "x".repeat(100_000), "*a,".repeat(90)), "invalid YAML")]
#[case(format!("{YAML}a: {}{}", "[".repeat(200), "]".repeat(200)), "invalid YAML")]
#[case(format!("{YAML}a: {}1{}", "{a: ".repeat(200), "}".repeat(200)), "invalid YAML")]
fn explains_bad_input(#[case] content: impl Into<Vec<u8>>, #[case] expected: &str) {
    let error = parsed(Source::ConfigMap, content).unwrap_err();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn parse_error_does_not_quote_a_secret() {
    let error = parsed(Source::Secret, format!("{YAML}password: *hunter2")).unwrap_err();
    assert_eq!(error, "key f: invalid YAML at line 4");
}
