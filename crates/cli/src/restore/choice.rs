//! Chooses the backup to restore if the user names none.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use guestcluster_api::backup::split_file;
use guestcluster_backup::archive::read_header;
use guestcluster_backup::{Error, Keys, Store};

use super::precaution;

/// A completed backup.
pub(super) struct Candidate {
    /// What selects it on the command line.
    pub name: String,
    /// The guest whose data it holds, among those that had this name.
    pub history: String,
    pub started: String,
    /// Whether it may be the default.
    pub is_eligible: bool,
}

/// Returns the newest eligible backup, of candidates that are sorted oldest first. Fails if they have
/// several histories: the newest may be that of an empty guest, which GitOps created after a loss.
pub(super) fn newest<'a>(candidates: &'a [Candidate], flag: &str) -> Result<Option<&'a Candidate>> {
    let mut histories = BTreeMap::<_, Vec<_>>::new();
    for candidate in candidates {
        histories
            .entry(&candidate.history)
            .or_default()
            .push(candidate);
    }
    if histories.len() <= 1 {
        return Ok(candidates.iter().rfind(|one| one.is_eligible));
    }
    let lines = histories.iter().filter_map(|(history, all)| {
        let (first, last) = (all.first()?, all.last()?);
        let best = all.iter().rfind(|one| one.is_eligible).unwrap_or(last);
        Some(format!(
            "\n  {} to {} (guest {history}): {flag} {}",
            first.started, last.started, best.name
        ))
    });
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    bail!(
        "the backups are of {} guests that had this name, and a later one may have been empty. \
         Choose one; these are the newest of each:{}",
        lines.len(),
        lines.concat()
    )
}

/// Reads the start of each of a guest's files.
pub(super) fn files(
    store: &Store,
    keys: &Keys,
    namespace: &str,
    guest: &str,
) -> Result<Vec<Candidate>> {
    let mut candidates = Vec::new();
    for stored in store.list(&format!("{namespace}/{guest}"))? {
        let (history, is_readable) = match read_header(store.get(&stored.file)?, keys) {
            Ok(header) => (header.history_uid().unwrap_or("unknown").to_owned(), true),
            Err(error @ Error::Io(_)) => return Err(error.into()),
            Err(error) => (format!("unknown, because {error}"), false),
        };
        let name = split_file(&stored.file).map_or("", |(_, name)| name);
        let base = stored.file.rsplit('/').next().unwrap_or_default();
        candidates.push(Candidate {
            history,
            started: base.split('-').next().unwrap_or_default().to_owned(),
            // Reading an unreadable file again tells the user why it cannot be restored.
            is_eligible: !is_readable || !precaution::is_one(guest, name),
            name: stored.file,
        });
    }
    Ok(candidates)
}

#[cfg(test)]
mod tests {
    use guestcluster_backup::archive::{self, FORMAT_VERSION, Header, Manifest};
    use serde_json::json;

    use super::*;

    fn put(store: &Store, keys: &Keys, stem: &str, uid: &str) {
        let labels = json!({ guestcluster_api::labels::CLUSTER_UID: uid });
        let header = Header {
            manifest: Manifest {
                format_version: FORMAT_VERSION,
                cluster: "prod".to_owned(),
                ..Manifest::default()
            },
            resources: vec![
                json!({ "kind": "Secret", "metadata": { "name": "prod-ca", "labels": labels } }),
            ],
        };
        let write =
            |file: &mut dyn std::io::Write| archive::write(file, keys, &header, (&[][..], 0));
        store
            .put(&format!("a/prod/{stem}.tar.gz.age"), write)
            .unwrap();
    }

    #[test]
    fn makes_no_guess_between_the_histories_in_a_bucket() {
        let [keys, other_keys] = [(); 2].map(|()| Keys::parse(&Keys::generate()).unwrap());
        for successors_keys in [&keys, &other_keys] {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::directory(dir.path());
            let choose = || {
                let all = files(&store, &keys, "a", "prod").unwrap();
                newest(&all, "--file").map(|one| one.unwrap().name.clone())
            };
            for stem in ["1Z-a", "2Z-b", "3Z-prod-before-restore-x"] {
                put(&store, &keys, stem, "lost");
            }
            assert_eq!(choose().unwrap(), "a/prod/2Z-b.tar.gz.age");

            put(&store, successors_keys, "4Z-c", "empty");
            let error = choose().unwrap_err().to_string();
            for line in [
                "1Z to 3Z (guest lost): --file a/prod/2Z-b",
                "--file a/prod/4Z-c",
            ] {
                assert!(error.contains(line), "{error}");
            }
        }
    }
}
