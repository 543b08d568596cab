//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod root {
    #[deprecated]
    pub mod args {
        pub use crate::startup::args::{Args, LogFormat};
    }

    #[deprecated]
    pub mod capi {
        pub use crate::cache::capi_machines::{CapiMachines as Bridged, MachineView as Body};
        pub use crate::controllers::capi::{ProviderConfig as Parts, serve};
    }

    #[deprecated]
    pub mod doors {
        pub use crate::guest::client_cache::{
            ClientCache as Doors, ClientKey as Door, bounded_client as impatient,
        };
    }

    #[deprecated]
    pub mod etcd {
        pub use crate::guest::etcd::{CLIENT_PORT, EtcdClient, MemberEndpoint as MemberDoor};
    }

    #[deprecated]
    pub mod forecast {
        pub use crate::n_plus_one::Analyzer as Forecast;
    }

    #[deprecated]
    pub mod gauges {
        pub use crate::compat::wrappers::register;
    }

    #[deprecated]
    pub mod guest_api {
        pub use crate::guest::api::{Connection as Way, Drains, EVICTION_RETRY, GuestApi};
    }

    #[deprecated]
    pub mod guest_cluster {
        pub use crate::controllers::guest_cluster::Context;
    }

    #[deprecated]
    pub mod host_maintenance {
        pub use crate::controllers::host_maintenance::{Context, FirstSeen as Asked};
    }

    #[deprecated]
    pub mod host_pod {
        pub use crate::cache::host_pod::{ACTIVE_PODS_SELECTOR as HOLDS, HostPod, slim_pod};
    }

    #[deprecated]
    pub mod keys {
        pub use crate::secrets::key_pool::KeyPool;
    }

    #[deprecated]
    pub mod leader {
        pub use crate::writes::leader::Leader;
    }

    #[deprecated]
    pub mod memory {
        pub use crate::controllers::guest_cluster::state::{
            ClusterState as Memory, ClusterStates as Memories, Console, EvictionDenial as Refusal,
            ProbeState as Asked, Probes, TOLERATED_FAILURES as TOLERATED,
        };
    }

    #[deprecated]
    pub mod pointer {
        pub use crate::json_pointer::{annotation, entry, label};
    }

    #[deprecated]
    pub mod run {
        pub use crate::startup::run;
    }

    #[deprecated]
    pub mod secret_body {
        pub use crate::secrets::body::{SecretBody, secret_body};
    }

    #[deprecated]
    pub mod stores {
        pub use crate::cache::stores::{
            STALE_CACHE_RETRY as BEHIND, Stores, cluster_of, first_unreadable as first, is_behind,
            of_cluster, policies_of,
        };
        pub use crate::cache::views::{slim, slim_volume};
        pub use crate::compat::wrappers::unread;
    }

    #[deprecated]
    pub mod views {
        pub use crate::cache::views::{
            SlimEndpoint, SlimEndpointConditions, SlimServiceCidr as ServiceRange,
            SlimServiceCidrSpec as ServiceRangeSpec, SlimSlice,
        };
    }

    #[deprecated]
    pub mod wiring {
        pub use crate::cache::sync::{SyncGate as Gate, wait_for_sync as filled};
        pub use crate::startup::watches::{Installed, Queues, Watches as Wiring};
    }
}
