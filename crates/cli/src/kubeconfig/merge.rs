//! Decides which entries of a kubeconfig to add or refresh.
//!
//! An extension with the guest's UID marks our entries. No other entry is ever changed.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::text::{Text, entries};

const EXTENSION: &str = "guestcluster.dev";

/// How to reach a guest.
pub struct Access {
    /// The preferred name of the cluster, user and context.
    pub name: String,
    pub uid: String,
    pub cluster: Value,
    pub user: Value,
}

impl Access {
    /// Copies only the address and certificates, so that a Secret cannot add an exec plugin.
    pub fn parse(kubeconfig: &str, name: String, uid: String) -> Result<Self> {
        let config = Text::parse(kubeconfig.to_owned())?.value;
        let find = |kind: &str, name: &Value| {
            let entry = entries(&config, kind).find(|entry| entry["name"] == *name);
            entry
                .map(|entry| &entry[kind])
                .with_context(|| format!("the guest's kubeconfig has no {kind} {name}"))
        };
        let context = find("context", &config["current-context"])?;
        let copy = |kind: &str, fields: [&str; 2]| -> Result<Value> {
            let entry = find(kind, &context[kind])?;
            Ok(fields
                .into_iter()
                .map(|field| (field, entry[field].clone()))
                .collect())
        };
        Ok(Self {
            name,
            uid,
            cluster: copy("cluster", ["server", "certificate-authority-data"])?,
            user: copy("user", ["client-certificate-data", "client-key-data"])?,
        })
    }

    /// Returns whether the user's entry has a private key.
    pub fn has_key(&self) -> bool {
        self.user.get("client-key-data").is_some()
    }

    /// Returns a complete kubeconfig.
    pub fn document(&self) -> Value {
        let name = &self.name;
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [self.entry("cluster", name, &self.cluster)],
            "users": [self.entry("user", name, &self.user)],
            "contexts": [self.entry("context", name, &json!({ "cluster": name, "user": name }))],
            "current-context": name,
        })
    }

    /// Returns whether an earlier merge wrote to this kubeconfig.
    pub fn is_in(&self, config: &Value) -> bool {
        self.find(config, "user").is_some()
    }

    /// Adds or refreshes the entries, and returns the context's name. New names avoid those in
    /// `others` too, because kubectl reads all files as one.
    pub fn merge(&self, text: &mut Text, others: &[Value]) -> Result<String> {
        let is_taken = |name: &str| {
            others
                .iter()
                .chain([&text.value])
                .any(|config| self.conflicts(config, name))
        };
        let (mut name, mut suffix) = (self.name.clone(), 1);
        while is_taken(&name) {
            suffix += 1;
            name = format!("{}-{suffix}", self.name);
        }
        let cluster = self.upsert(text, "cluster", &name, &self.cluster)?;
        let user = self.upsert(text, "user", &name, &self.user)?;
        self.upsert(
            text,
            "context",
            &name,
            &json!({ "cluster": cluster, "user": user }),
        )
    }

    /// A context's dangling reference counts, or that context would start to use the guest.
    fn conflicts(&self, config: &Value, name: &str) -> bool {
        ["cluster", "user", "context"].into_iter().any(|kind| {
            let mut foreign =
                entries(config, kind).filter(|entry| self.marker(&entry[kind]).is_none());
            foreign.any(|entry| {
                entry["name"] == name
                    || entry[kind]["cluster"] == name
                    || entry[kind]["user"] == name
            })
        })
    }

    /// Returns the entry's name. Users may rename entries, edit the context and override the server.
    fn upsert(&self, text: &mut Text, kind: &str, name: &str, fields: &Value) -> Result<String> {
        let Some((index, marker, entry)) = self.find(&text.value, kind) else {
            text.prepend(&format!("{kind}s"), &self.entry(kind, name, fields))?;
            return Ok(name.to_owned());
        };
        let (path, old) = (format!("/{kind}s/{index}/{kind}"), &entry[kind]);
        for (field, value) in fields.as_object().into_iter().flatten() {
            if field == "server" {
                if old[field] != old["extensions"][marker]["extension"][field] {
                    continue;
                }
                text.replace(
                    &format!("{path}/extensions/{marker}/extension/server"),
                    value,
                )?;
            }
            if (kind == "user" && value.is_string())
                || (kind == "cluster" && old[field].is_string())
            {
                text.replace(&format!("{path}/{field}"), value)?;
            }
        }
        Ok(entry["name"].as_str().unwrap_or_default().to_owned())
    }

    fn entry(&self, kind: &str, name: &str, fields: &Value) -> Value {
        let (mut fields, mut marker) = (fields.clone(), json!({ "uid": self.uid }));
        if let Some(server) = fields.get("server") {
            marker["server"] = server.clone();
        }
        fields["extensions"] = json!([{ "name": EXTENSION, "extension": marker }]);
        json!({ "name": name, kind: fields })
    }

    /// Returns the index of our entry, the index of its marker, and the entry.
    fn find(&self, config: &Value, kind: &str) -> Option<(usize, usize, Value)> {
        let mut all = entries(config, kind).enumerate();
        all.find_map(|(index, entry)| Some((index, self.marker(&entry[kind])?, entry.clone())))
    }

    fn marker(&self, fields: &Value) -> Option<usize> {
        entries(fields, "extension")
            .position(|e| e["name"] == EXTENSION && e["extension"]["uid"] == self.uid)
    }
}
