//! Test builders, a simulator and a model checker for the planner.
//!
//! [`World`] simulates the infrastructure API, KubeVirt, hosts, kubeadm, etcd and the operator. It
//! models objects and their effects rather than HTTP, so it is fast, and every history is
//! reproducible from its seed and steps. [`model::explore`] checks small clusters exhaustively.

pub mod build;
pub mod model;
pub mod pairs;
mod rng;
pub mod schema;
pub mod world;

/// With glibc, the simulator spends a quarter of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
