//! Merges a tenant's spec over a class revision.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::backup::BackupPolicy;
use guestcluster_api::class::{ClassVersion, GuestClusterClassSpec, UNMERGED_FIELDS};
use guestcluster_api::spec::{GuestClusterSpec, Image, WorkerPool};
use serde_json::{Map, Value, json};

use super::bounds::Bounds;
use super::fields::{Field, Kind, SPEC};
use crate::model::desired::SpecErrors;
use crate::model::version::parse_version;

/// The result of [`merge`].
#[derive(Clone, Debug, PartialEq)]
pub struct Merged {
    /// A spec without a class. The fields that belong to the tenant alone are unset.
    pub spec: GuestClusterSpec,
    /// Overridable fields in which the class's value replaced the schema default.
    pub inherited: Vec<String>,
    /// The namespace of each shared add-on.
    pub addon_namespaces: BTreeMap<String, String>,
    /// Whether a guest without its own `deletion.protected` is protected.
    pub protected: bool,
}

/// Returns the effective spec, or every field that violates the class.
pub fn merge(
    requested: &GuestClusterSpec,
    class: &GuestClusterClassSpec,
) -> Result<Merged, SpecErrors> {
    let mut merger = Merger::new(requested, class);
    let (template, tenant) = (json!(class.template), json!(requested));
    let mut spec = Value::Object(merger.fields(&SPEC, "", &template, &tenant));
    let offer = version(requested, class);
    spec["workers"] = requested
        .workers
        .iter()
        .map(|pool| merger.worker_pool(class, pool, offer.as_ref().ok().copied()))
        .collect();
    let mut errors = merger.errors;
    // Such a class confines only the control plane, so a pool could run on any host.
    let offers_pools = !class.worker_template.is_empty() || !class.sizes.is_empty();
    if spec["topology"] == "Converged" && !offers_pools && !requested.workers.is_empty() {
        errors.push(
            "spec.workers: the class has no workerTemplate or sizes, which the pools of a Converged \
             guest need: remove workers"
                .to_owned(),
        );
    }
    match offer {
        Ok(offer) => (spec["version"], spec["image"]) = (json!(offer.version), json!(offer.image)),
        Err(error) => errors.push(error),
    }
    errors.extend(merger.explicit.iter().map(|path| {
        format!(
            "spec.classRef.explicit: {path} is not a scalar field such as workers[POOL].machine.cpu"
        )
    }));
    if merger.has_forbidden {
        errors.push(merger.bounds.describe());
    }
    if !errors.is_empty() {
        return Err(SpecErrors(errors));
    }
    let addons = template["addons"]["manifests"]
        .as_array()
        .filter(|_| !class.addon_namespace.is_empty());
    let addons = addons
        .into_iter()
        .flatten()
        .filter_map(|addon| addon["name"].as_str());
    let protected = template["deletion"]["protected"].as_bool();
    Ok(Merged {
        protected: protected.unwrap_or(spec["profile"] != "Lab"),
        spec: serde_json::from_value(spec)
            .map(GuestClusterSpec::without_operations)
            .map_err(|error| SpecErrors(vec![format!("the merged spec is invalid: {error}")]))?,
        inherited: merger.inherited,
        addon_namespaces: addons
            .map(|name| (name.to_owned(), class.addon_namespace.clone()))
            .collect(),
    })
}

/// Returns the paths of the fields that violate the class's template or bounds, except in pools.
pub(super) fn violations(
    requested: &GuestClusterSpec,
    class: &GuestClusterClassSpec,
) -> Vec<String> {
    let mut merger = Merger::new(requested, class);
    merger.fields(&SPEC, "", &json!(class.template), &json!(requested));
    merger.violations
}

fn version<'a>(
    requested: &GuestClusterSpec,
    class: &'a GuestClusterClassSpec,
) -> Result<&'a ClassVersion, String> {
    let version = if requested.version.is_empty() {
        &class.default_version
    } else {
        &requested.version
    };
    let minor = format!("{version}.");
    let offers = class
        .versions
        .iter()
        .filter(|offer| offer.version == *version || offer.version.starts_with(&minor));
    let Some(offer) = offers.max_by_key(|offer| parse_version(&offer.version)) else {
        let offered: Vec<_> = class.versions.iter().map(|offer| &*offer.version).collect();
        return Err(format!(
            "spec.version: {version} is not offered: remove it, or use one of {}",
            offered.join(", ")
        ));
    };
    if requested.image != Image::default() && requested.image != offer.image {
        return Err("spec.image comes from the class: remove it".to_owned());
    }
    Ok(offer)
}

/// Walks the schema. Null stands for an absent value.
struct Merger<'a> {
    bounds: Bounds<'a>,
    /// The entries of `classRef.explicit` that no field has matched yet.
    explicit: BTreeSet<String>,
    /// The defaults of the tenant's `backup`. They depend on its destination, so the schema lacks them.
    backup: Value,
    /// The current worker pool.
    pool: String,
    inherited: Vec<String>,
    errors: Vec<String>,
    /// The path of each error.
    violations: Vec<String>,
    /// A field is set that the class does not allow at all.
    has_forbidden: bool,
}

impl<'a> Merger<'a> {
    fn new(requested: &GuestClusterSpec, class: &'a GuestClusterClassSpec) -> Self {
        let explicit = requested.class_ref.iter().flat_map(|class| &class.explicit);
        let destination = requested.backup.as_ref().map(|own| own.destination.clone());
        Self {
            backup: json!(destination.map(BackupPolicy::with_defaults)),
            bounds: Bounds(&class.allowed_overrides),
            explicit: explicit.cloned().collect(),
            pool: String::new(),
            inherited: Vec::new(),
            errors: Vec::new(),
            violations: Vec::new(),
            has_forbidden: false,
        }
    }

    fn forbid(&mut self, path: &str) {
        self.has_forbidden = true;
        self.error(path, " may not be set");
    }

    fn with_pool(&self, path: &str) -> String {
        path.replacen("[]", &format!("[{}]", self.pool), 1)
    }

    fn error(&mut self, path: &str, message: &str) {
        self.violations.push(path.to_owned());
        self.errors
            .push(format!("spec.{}{message}", self.with_pool(path)));
    }

    fn worker_pool(
        &mut self,
        class: &GuestClusterClassSpec,
        pool: &WorkerPool,
        offer: Option<&ClassVersion>,
    ) -> Value {
        self.pool.clone_from(&pool.name);
        let mut template = json!(class.worker_template);
        let is_chosen = |size: &&Value| pool.size.as_ref().is_none_or(|name| size["name"] == *name);
        if let Some(size) = class.sizes.iter().find(is_chosen) {
            overwrite(&mut template, size);
            let mut images = offer.into_iter().flat_map(|offer| &offer.size_images);
            if let Some(own) = images.find(|own| size["name"] == own.size) {
                template["image"] = json!(own.image);
            }
        } else if let Some(name) = &pool.size {
            let names: Vec<_> = class
                .sizes
                .iter()
                .filter_map(|size| size["name"].as_str())
                .collect();
            self.error(
                "workers[].size",
                &format!(
                    ": {name} is not offered: the sizes are [{}]",
                    names.join(", ")
                ),
            );
        }
        let tenant = json!(WorkerPool {
            size: None,
            ..pool.clone()
        });
        self.fields(&SPEC.children["workers"], "workers[].", &template, &tenant)
            .into()
    }

    fn fields(
        &mut self,
        parent: &Field,
        prefix: &str,
        class: &Value,
        tenant: &Value,
    ) -> Map<String, Value> {
        let mut merged = Map::new();
        for (name, field) in &parent.children {
            let (path, class, tenant) = (format!("{prefix}{name}"), &class[name], &tenant[name]);
            let value = match field.kind {
                _ if UNMERGED_FIELDS.contains(&path.as_str()) => Value::Null,
                Kind::Struct => self.structure(field, &path, class, tenant),
                Kind::Map | Kind::List | Kind::Scalar => self.leaf(field, &path, class, tenant),
            };
            if !value.is_null() {
                merged.insert(name.clone(), value);
            }
        }
        merged
    }

    fn structure(&mut self, field: &Field, path: &str, class: &Value, tenant: &Value) -> Value {
        if class.is_null() && tenant.is_null() {
            return Value::Null;
        }
        let errors = self.errors.len();
        let merged = self.fields(field, &format!("{path}."), class, tenant);
        // Even an empty object can turn a feature on.
        if class.is_null()
            && field.default.is_null()
            && self.errors.len() == errors
            && !self.bounds.allows(path)
        {
            self.forbid(path);
        }
        merged.into()
    }

    fn leaf(&mut self, field: &Field, path: &str, class: &Value, tenant: &Value) -> Value {
        let is_scalar = field.kind == Kind::Scalar;
        let is_explicit = is_scalar && self.explicit.remove(&self.with_pool(path));
        if tenant == class || (tenant.is_null() && !is_explicit) {
            return class.clone();
        }
        let of_backup = path
            .strip_prefix("backup.")
            .and_then(|name| self.backup.get(name));
        let is_default = tenant == of_backup.unwrap_or(&field.default);
        // The destination may be the class's, so the merged spec takes its own defaults.
        let is_unset = is_default && !is_explicit && of_backup.is_some();
        let is_allowed = self.bounds.allows(path);
        if is_default && !is_explicit && !class.is_null() {
            if is_scalar && is_allowed {
                self.inherited.push(self.with_pool(path));
            }
            return class.clone();
        }
        // A default that the class leaves alone needs no permission, but must be within bounds.
        if !(is_allowed || (is_default && class.is_null())) {
            self.forbid(path);
        } else if let Err(error) = self.bounds.check(path, tenant) {
            self.error(path, &error);
        }
        if is_unset {
            return Value::Null;
        }
        extend(field, class, tenant).unwrap_or_else(|entry| {
            self.error(path, &format!(": {entry} is set by the class: remove it"));
            Value::Null
        })
    }
}

/// Adds the tenant's entries to a map or list of the class. Fails with the key of a conflict.
fn extend(field: &Field, class: &Value, tenant: &Value) -> Result<Value, String> {
    match (class.clone(), tenant) {
        (Value::Object(mut all), Value::Object(entries)) => {
            for (key, value) in entries {
                if all
                    .insert(key.clone(), value.clone())
                    .is_some_and(|old| old != *value)
                {
                    return Err(key.clone());
                }
            }
            Ok(all.into())
        }
        (Value::Array(fixed), Value::Array(items)) => {
            let added: Vec<_> = items
                .iter()
                .filter(|item| !fixed.contains(item))
                .cloned()
                .collect();
            let conflicts = |item: &&Value| {
                fixed
                    .iter()
                    .any(|other| field.keys.iter().all(|key| other[key] == item[key]))
            };
            match field.keys.first().zip(added.iter().find(conflicts)) {
                Some((key, item)) => Err(item[key].to_string()),
                None => Ok([fixed, added].concat().into()),
            }
        }
        _ => Ok(tenant.clone()),
    }
}

fn overwrite(base: &mut Value, other: &Value) {
    match other.as_object().filter(|_| base.is_object()) {
        Some(fields) => {
            for (name, value) in fields {
                overwrite(&mut base[name], value);
            }
        }
        None => base.clone_from(other),
    }
}
