//! Serde and OpenAPI helpers shared by the spec types.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, de};

pub(super) const PEM_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
pub(crate) const OBJECT_NAME: &str = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";
/// An HTTPS URL in which `{namespace}` and `{name}` stand for the GuestCluster's.
pub(super) const URL_TEMPLATE: &str = "self.matches('^https://([-a-z0-9.]|[{]name(space)?[}])+(:[0-9]{1,5})?(/([-A-Za-z0-9._~]|[{]name(space)?[}])+)*$')";

pub(super) fn or_recreate(refusal: &str) -> String {
    format!("{refusal}. {}", crate::updates::RECREATE)
}

/// Template hashes cover the serialized spec, so a new field must be omitted at its default.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

pub(super) fn cpu_count(_: &mut SchemaGenerator) -> Schema {
    // kube would make it nullable, and then null would no longer get the default.
    json_schema!({ "x-kubernetes-int-or-string": true, "nullable": false, "maxLength": 8, "pattern": "^[0-9]{1,3}$" })
}

pub(super) fn int_or_digits<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    match IntOrString::deserialize(deserializer)? {
        IntOrString::Int(number) => Ok(number),
        IntOrString::String(text) => text
            .parse()
            .map_err(|_| de::Error::custom(format!("{text:?} is not a whole number"))),
    }
}

/// The default of `controlPlane.replicas` depends on `profile`, which a schema cannot express.
pub(super) fn without_default_replicas(control_plane: &mut Schema) {
    for (parent, key) in [
        ("/default", "replicas"),
        ("/properties/replicas", "default"),
    ] {
        if let Some(object) = control_plane
            .pointer_mut(parent)
            .and_then(|value| value.as_object_mut())
        {
            object.remove(key);
        }
    }
}
