//! Any string is stored unchanged, by an apply and by kubectl from the YAML that we write, and a
//! JSON patch finds it again.

use std::path::Path;
use std::process::Command;

use guestcluster_envtest::{Server, tools};
use guestcluster_runtime::client::connect;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Config, ResourceExt};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use crate::scenarios::writer;

const MISENCODED: &str = "itâ\u{80}\u{99}s";
const CHARACTERS: &str = "\0\u{8}\u{c}\u{1b}\u{7f}\u{80}\u{85}\u{9f}\u{a0}\u{2028}\u{2029}\u{d7ff}\u{e000}\u{feff}\
    \u{fffd}\u{fffe}\u{ffff}\u{10000}😀\u{10ffff}\r\"'\\/#&*!|>%@`?{}[],";
const LAYOUT: [&str; 8] = [" ", "  ", "\t", "\n", "\n\n", "- ", ": ", "word"];
const WORDS: &str =
    r"--- ... ~ << = null yes Off 1e3 0o7 0x1f 1_000 1:20 .inf 2001-01-01 \u0080 \ud83d";

/// Each piece alone, and a fixed random sample of their combinations.
fn strings() -> Vec<String> {
    let words = WORDS.split(' ').chain([MISENCODED]).map(str::to_owned);
    let mut pieces: Vec<_> = CHARACTERS.chars().map(String::from).chain(words).collect();
    pieces.push("a line that is long enough to be folded ".repeat(4));
    let layout = || select(LAYOUT.map(str::to_owned).to_vec());
    let piece = prop_oneof![
        4 => layout(),
        3 => select(pieces.clone()),
        1 => any::<char>().prop_map(String::from),
    ];
    let text = prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat());
    let mut runner = TestRunner::deterministic();
    pieces.extend((0..2000).map(|_| text.new_tree(&mut runner).unwrap().current()));
    pieces
}

fn map(value: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": { "name": "strings", "annotations": { "key": value } },
        "data": { "key": value },
    })
}

pub async fn survive_an_apply(server: &Server) {
    let kubeconfig = Kubeconfig::read_from(server.kubeconfig()).unwrap();
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await;
    let api = Api::<ConfigMap>::default_namespaced(connect(&config.unwrap()).unwrap());
    for batch in strings().chunks(100) {
        let mut manifest = map(MISENCODED);
        let keys = (0..).map(|index| format!("key-{index}"));
        manifest["data"] = keys.zip(batch.iter().cloned()).collect();
        let stored = writer().apply(&api, &manifest).await.unwrap();
        assert_eq!(json!(stored.data), manifest["data"]);
        assert_eq!(stored.annotations()["key"], MISENCODED);
        let test = json!([{ "op": "test", "path": "/data", "value": stored.data }]);
        writer().patch(&api, "strings", test).await.unwrap();
    }
}

/// kubeadm parses its configuration and patches with the same library as kubectl.
pub fn survive_kubectl(server: &Server) {
    let strings = strings();
    let documents = strings.iter().flat_map(|text| {
        let flow = guestcluster_yaml::from_json(&map(text).to_string()).into_owned();
        let block = guestcluster_yaml::to_string(&map(text)).unwrap();
        [format!("---\n{flow}\n"), format!("---\n{block}")]
    });
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("strings.yaml");
    std::fs::write(&file, documents.collect::<String>()).unwrap();
    let output = Command::new(tools().join("kubectl"))
        .env("KUBECONFIG", server.kubeconfig())
        .args(["label", "--local", "read=true", "--output=json", "-f"])
        .arg(file)
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let read = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let read: Vec<_> = read.map(Result::unwrap).collect();
    assert_eq!(read.len(), 2 * strings.len());
    for (text, both) in strings.iter().zip(read.chunks(2)) {
        assert_eq!(
            [&both[0]["data"]["key"], &both[1]["data"]["key"]],
            [text; 2]
        );
    }
}
