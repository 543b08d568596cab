//! Recreates a lost GuestCluster from the objects in its backup.
//!
//! The objects are created with the user's permissions. The operator never imports a CA, so a
//! tenant who can name a backup cannot take over its guest.

use anyhow::{Context as _, ensure};
use guestcluster_api::backup::IDENTITY_KEY;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::labels;
use guestcluster_api::restore::RestoreRequest;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_api::updates::{FIXED_BY_DATA, immutable_values};
use guestcluster_backup::Keys;
use guestcluster_backup::archive::{Header, read_header};
use guestcluster_backup::restore::{last_ordinals, saved_cluster};
use guestcluster_planner::fleet::class::merge;
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::access::group_bindings;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::version::minor_release;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{ApiResource, DynamicObject, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::source::{Source, value};
use super::{Command, access};
use crate::backup::download;
use crate::output::warn;
use crate::plan::cost;
use crate::plan::dry_run::{self, Validation};

const FIRST_ID: u32 = 1;

impl Command<'_> {
    pub(super) async fn recreate(&self) -> anyhow::Result<u32> {
        let source = self.source(None).await?;
        let header = self.header(&source).await?;
        let (name, origin) = (&header.manifest.cluster, &header.manifest.namespace);
        ensure!(
            *name == self.options.name,
            "the file is a backup of {name}, and a guest cannot be renamed"
        );
        let original = Api::<GuestCluster>::namespaced(self.client.clone(), origin);
        ensure!(
            original.get_metadata_opt(name).await?.is_none(),
            "GuestCluster {origin}/{name} still exists, and a copy would share its credentials"
        );
        let manifest = manifest(&header, source.request.clone(), self.options.patch.as_ref())?;
        let checked =
            dry_run::create(&self.client, &self.namespace, &manifest, Validation::Strict).await;
        let proposal = checked.context("the GuestCluster would be rejected")?;
        warn(&cost::text(&self.client, None, &proposal).await);
        let saved = ResolvedGuest::new(saved_cluster(&header)?);
        if let Some(class) = self.class(&manifest["spec"]).await {
            check_class(&saved, &manifest, &class)?;
        } else if manifest["spec"]["classRef"].is_null() {
            check_patch(&saved, &manifest)?;
        }
        let keeps_waiting = keeps_waiting(&saved, self.options.patch.as_ref());
        let warning = format!(
            "{}\n{}{}",
            source.summary,
            waiting_note(&saved, keeps_waiting),
            self.warning(&manifest, &json!(keeps_waiting.then_some(&*saved.running)))
                .await
        );
        if self.confirm(&warning, &manifest)? {
            let spec = match self.options.patch {
                Some(_) => &proposal.cluster.spec,
                None => &*saved.running,
            };
            self.upload(&source, spec).await?;
            self.create_dependencies(&header, &record::for_recreation(&saved, keeps_waiting))
                .await?;
            Api::<GuestCluster>::namespaced(self.client.clone(), &self.namespace)
                .create(&PostParams::default(), &serde_json::from_value(manifest)?)
                .await?;
            println!("Created GuestCluster {name}");
        }
        Ok(FIRST_ID)
    }

    pub(super) async fn warning(&self, manifest: &Value, revision: &Value) -> String {
        let spec = &manifest["spec"];
        let template = self.class(spec).await.map(|own| json!(own.spec.template));
        format!(
            "The guest is recreated on new machines. Data on its old disks and volumes is not \
             restored.\nVolumes that were retained keep their data.\n\
             The guest gets a new kubeconfig, so fetch it again afterwards.\n\
             The original must not be running anywhere: both would accept the same \
             credentials and run the same jobs.\n{}",
            access::of_recreation(spec, template.as_ref(), revision)
        )
    }

    async fn class(&self, spec: &Value) -> Option<GuestClusterClass> {
        let classes = Api::<GuestClusterClass>::all(self.client.clone());
        classes.get(spec["classRef"]["name"].as_str()?).await.ok()
    }

    async fn header(&self, source: &Source) -> anyhow::Result<Header> {
        if let Some(file) = &source.local {
            return Ok(file.header.clone());
        }
        let location = source
            .request
            .location
            .clone()
            .context("the backup has no location")?;
        let key = value(&self.secret(&location.key_secret).await?, IDENTITY_KEY)?;
        if let Some(backup) = &source.backup {
            let dir = tempfile::tempdir()?;
            let file = dir.path().join("backup");
            download::to_file(&self.client, backup, None, None, &file).await?;
            return Ok(read_header(
                std::fs::File::open(file)?,
                &Keys::parse(&key)?,
            )?);
        }
        let store = self
            .store(
                &location
                    .destination
                    .s3
                    .context("the file is not in a bucket")?,
            )
            .await?;
        let read = move || read_header(store.get(&location.file)?, &Keys::parse(&key)?);
        Ok(tokio::task::spawn_blocking(read).await??)
    }

    /// The CA Secrets keep the old guest's UID label, so the new GuestCluster takes them back.
    async fn create_dependencies(&self, header: &Header, record: &str) -> anyhow::Result<()> {
        for resource in [
            ApiResource::erase::<Secret>(&()),
            ApiResource::erase::<ConfigMap>(&()),
        ] {
            let api = Api::<DynamicObject>::namespaced_with(
                self.client.clone(),
                &self.namespace,
                &resource,
            );
            for saved in header
                .resources
                .iter()
                .filter(|object| object["kind"] == resource.kind)
            {
                let mut object: DynamicObject = serde_json::from_value(saved.clone())?;
                if resource.kind == "Secret"
                    && record::holders(&self.options.name).contains(&object.name_any())
                {
                    object
                        .annotations_mut()
                        .insert(labels::RECORD.to_owned(), record.to_owned());
                }
                let subject = format!("{} {}", resource.kind, object.name_any());
                match api.create(&PostParams::default(), &object).await {
                    Ok(_) => println!("Created {subject}"),
                    Err(kube::Error::Api(status)) if status.code == 409 => {
                        println!("Kept the existing {subject}");
                    }
                    Err(error) => return Err(error).context(format!("cannot create {subject}")),
                }
            }
        }
        Ok(())
    }
}

/// Lists the values that the backup needs and `spec` lacks. The restore would find them only once the
/// guest exists, when the fields are immutable.
fn unmet(saved: &ResolvedGuest, spec: &GuestClusterSpec) -> Vec<String> {
    let (saved, spec) = (&*saved.running, &saved.defaults().filled(spec));
    let [old, new] = [saved, spec].map(|spec| immutable_values(spec, ""));
    let encryption = saved
        .encrypts_at_rest()
        .then_some("controlPlane.encryptionAtRest");
    let paths = FIXED_BY_DATA.into_iter().chain(encryption);
    paths
        .filter(|path| old[path] != new[path])
        .map(|path| format!("spec.{path}: {}", old[path]))
        .collect()
}

pub(super) fn check_patch(saved: &ResolvedGuest, manifest: &Value) -> anyhow::Result<()> {
    let needed = unmet(saved, &serde_json::from_value(manifest["spec"].clone())?).join(", ");
    ensure!(
        needed.is_empty(),
        "the backup needs {needed}: correct --patch. Nothing was created"
    );
    Ok(())
}

pub(super) fn check_class(
    saved: &ResolvedGuest,
    manifest: &Value,
    class: &GuestClusterClass,
) -> anyhow::Result<()> {
    // The operator reports a violation of the class, which an edit can correct.
    let Ok(merged) = merge(
        &serde_json::from_value(manifest["spec"].clone())?,
        &class.spec,
    ) else {
        return Ok(());
    };
    let needed = unmet(saved, &merged.spec);
    ensure!(
        needed.is_empty(),
        "the backup needs {}, which class {} no longer sets. Nothing was created. With --patch, set \
         these fields if the class allows it, or set spec.classRef.name to a class that has them, or \
         set spec.classRef to null and use a namespace without classes",
        needed.join(", "),
        class.name_any()
    );
    Ok(())
}

/// A patch is meant for the new machines, so they cannot be made from the saved revision.
fn keeps_waiting(saved: &ResolvedGuest, patch: Option<&Value>) -> bool {
    patch.is_none() && record::can_keep_waiting(saved)
}

fn waiting_note(saved: &ResolvedGuest, keeps_waiting: bool) -> String {
    let (fields, version) = (saved.waiting().join(", "), &saved.newest().version);
    match saved.candidate() {
        None => String::new(),
        Some(_) if keeps_waiting => format!(
            "The edit of {fields} was waiting, and waits again. To drop it, revert it in the spec.\n"
        ),
        Some(_) if *version == saved.running.version => {
            format!("The edit of {fields} was waiting, and applies to the new machines.\n")
        }
        Some(_) => format!(
            "The edit of {fields} was waiting. Its upgrade to {version} is left out, and the rest applies.\n"
        ),
    }
}

/// The data needs the version that the guest ran, and each image has one version.
fn leave_out_upgrade(spec: &mut GuestClusterSpec, running: &GuestClusterSpec, has_class: bool) {
    spec.version.clone_from(&running.version);
    if !has_class {
        spec.image.clone_from(&running.image);
    }
    for pool in spec
        .workers
        .iter_mut()
        .filter(|pool| pool.image.is_some() || !has_class)
    {
        if let Some(old) = running.workers.iter().find(|old| old.name == pool.name) {
            pool.image.clone_from(&old.image);
        }
    }
}

pub(super) fn manifest(
    header: &Header,
    request: RestoreRequest,
    patch: Option<&Value>,
) -> anyhow::Result<Value> {
    let mut cluster = saved_cluster(header)?;
    let last_ordinal = last_ordinals(&cluster)
        .into_values()
        .max()
        .unwrap_or_default();
    let saved = ResolvedGuest::new(cluster.clone());
    // The spec in force may have groups that were withdrawn even before the backup.
    let mut allowed = group_bindings(&saved);
    allowed.extend_from_slice(&saved.requested.security.group_bindings);
    // The class may have moved on, so the version is pinned. Without it, the effective spec is used.
    let drops_class = patch.and_then(|patch| patch.pointer("/spec/classRef")) == Some(&Value::Null);
    let has_class = saved.requested.class_ref.is_some() && !drops_class;
    cluster.spec = if has_class {
        GuestClusterSpec {
            version: saved.newest().version.clone(),
            class_ref: saved.requested.class_ref.clone(),
            ..super::revert::without_held_edit(&saved)?
        }
    } else {
        saved.newest().clone()
    };
    let keeps_waiting = keeps_waiting(&saved, patch);
    if !keeps_waiting && cluster.spec.version != saved.running.version {
        leave_out_upgrade(&mut cluster.spec, &saved.running, has_class);
    }
    cluster
        .spec
        .security
        .group_bindings
        .retain(|binding| allowed.contains(binding));
    cluster.spec.restore = Some(RestoreRequest {
        id: FIRST_ID,
        last_ordinal,
        ..request
    });
    cluster.status = None;
    let mut manifest = json!(cluster);
    if let Some(patch) = patch {
        json_patch::merge(&mut manifest, patch);
    }
    let requested = manifest["spec"]["version"].as_str().unwrap_or_default();
    let spec = if keeps_waiting {
        &saved.running.version
    } else {
        requested
    };
    let data = &header.manifest.kubernetes_version;
    ensure!(
        minor_release(data) == minor_release(spec),
        "the backup is of Kubernetes {data}, but spec.version is {spec}: set spec.version and any spec.image with --patch"
    );
    Ok(manifest)
}
