//! Checks that the API server confines its users. MicroK8s does not by default.

use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};
use kube::api::PostParams;
use kube::{Api, Client};

use super::finding::{Finding, Outcome, Unknown};
use crate::connection::is_forbidden;

pub async fn check(client: &Client) -> Finding {
    let review = SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: Some("guestcluster-check:stranger".to_owned()),
            groups: Some(vec!["system:authenticated".to_owned()]),
            resource_attributes: Some(ResourceAttributes {
                verb: Some("get".to_owned()),
                resource: Some("secrets".to_owned()),
                ..ResourceAttributes::default()
            }),
            ..SubjectAccessReviewSpec::default()
        },
        ..SubjectAccessReview::default()
    };
    let api = Api::all(client.clone());
    let review = api.create(&PostParams::default(), &review).await;
    let outcome = match review.map(|review| review.status.is_some_and(|status| status.allowed)) {
        Ok(true) => Outcome::warn(
            "any user may read every Secret, including the CA keys of all guests",
            "turn on RBAC, as with `microk8s enable rbac`, and grant no role to all users",
        ),
        // A refusal shows an authorizer too.
        Err(error) if !is_forbidden(&error) => Unknown::new(
            format!("cannot review access: {error}"),
            "run this check again",
        )
        .into(),
        _ => Outcome::pass("the API server authorizes requests"),
    };
    Finding {
        check: "authorization",
        outcome,
    }
}
