//! Tells which of a guest's conditions need attention.

use guestcluster_api::conditions::ConditionType;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Conditions that are abnormal when true. All others are abnormal when false.
const NEGATIVE: [ConditionType; 5] = [
    ConditionType::Deleting,
    ConditionType::Paused,
    ConditionType::Stalled,
    ConditionType::Remediating,
    ConditionType::Reconciling,
];

pub fn is(condition: &Condition, types: &[ConditionType]) -> bool {
    types.iter().any(|type_| type_.as_str() == condition.type_)
}

/// A guest need not live-migrate, nor be hibernated.
pub fn is_abnormal(condition: &Condition) -> bool {
    let abnormal = if is(condition, &NEGATIVE) {
        "True"
    } else {
        "False"
    };
    condition.status == abnormal
        && !is(
            condition,
            &[ConditionType::LiveMigratable, ConditionType::Hibernated],
        )
}
