//! Parsing of realistic console logs.

use guestcluster_api::quoted::omit;
use guestcluster_bootstrap::console::{Boot, PREFIX, mark_line, read};

#[test]
fn ignores_unrelated_lines() {
    assert_eq!(
        read("[    0.000000] Linux version 6.1\n\nDebian login: "),
        Boot::Silent
    );
}

#[test]
fn last_status_line_wins() {
    let log = "[ OK ] Reached target\r\nguestcluster: kubeadm join started\r\n\
        [   12.3] IPv6: eth0 guestcluster: bootstrap succeeded\r\n[ OK ] Finished\r\n";
    assert_eq!(read(log), Boot::Succeeded);
}

#[test]
fn b4_attaches_output_to_failure() {
    let log = "guestcluster: kubeadm join started\nguestcluster: | one\nnoise\n\
        guestcluster: | two\nguestcluster: bootstrap failed: kubeadm join\n";
    assert_eq!(
        read(log),
        Boot::Failed {
            step: "kubeadm join".to_owned(),
            output: vec!["one".to_owned(), "two".to_owned()]
        }
    );
}

/// A script cannot call `quote`, so its messages must have the form that `mark_line` knows.
#[test]
fn scripts_print_output_only_where_it_is_marked() {
    const NOT_OUTPUT: [&str; 6] = [
        "$step",
        "$address",
        "$interface",
        "$server_ip:$1",
        "$1 started",
        "contains $line",
    ];
    // These pass on a text of the form `own: output`.
    const RELAYS: [&str; 2] = ["warning: $cause\"", "waiting: $cause\""];
    let dirs = ["src/scripts", "src/bake"].map(|dir| std::fs::read_dir(dir).unwrap());
    let read = |file: std::io::Result<std::fs::DirEntry>| std::fs::read_to_string(file?.path());
    let scripts: std::io::Result<String> = dirs.into_iter().flatten().map(read).collect();
    let scripts = scripts.unwrap();
    let messages: Vec<_> = scripts
        .lines()
        .filter_map(|line| line.split_once("say \"")?.1.split("; done").next())
        .collect();
    assert!(messages.len() > 10, "{messages:?}");
    for message in messages {
        let kept = omit(&mark_line(&format!("{PREFIX}{message}")));
        let kept = NOT_OUTPUT
            .iter()
            .chain(&RELAYS)
            .fold(kept, |text, known| text.replace(known, ""));
        assert!(
            !kept.contains('$'),
            "put the output after a colon: {message}"
        );
    }
}
