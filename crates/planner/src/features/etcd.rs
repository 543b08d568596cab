//! The health and maintenance of a guest's etcd. Membership changes belong to the machine life cycle.

pub(crate) mod condition;
pub(crate) mod decide;
