//! A guest's LoadBalancer Services, and their limits.

pub(crate) mod fixed_address;
pub(crate) mod guest_service;
pub(crate) mod limits;
