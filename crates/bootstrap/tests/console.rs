//! Parsing of realistic console logs.

use guestcluster_bootstrap::console::{Boot, read};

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
