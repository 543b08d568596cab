//! The public paths of this crate, as aliases. They stay when an item moves between layers.
//!
//! Code in this crate uses the real paths.

mod methods;

pub use crate::model::action::{Action, Blocker, Plan, Requeue};
pub use crate::model::desired::Desired;
pub use crate::model::observed::Observed;
pub use crate::plan::{plan, plan_for_invalid_spec};
pub use guestcluster_api::permissions;
pub use guestcluster_bootstrap::console;

/// Plans and their actions.
pub mod action {
    pub use crate::model::action::{
        Action, Blocker, CaKind, CredentialsAction, EtcdOperation, Executor, FirstBoot, Kind,
        LoadBalancerAction, NodeAnnotation, Object, Outcome, Plan, Requeue, RestoreAction,
        UserData, VersionedRef,
    };
}

/// The node images that the operator bakes.
pub mod baking {
    pub use crate::fleet::baking::{
        Bake, BakeKey, BakePlan, Builder, Quotas, Retention, Write, plan,
    };
    pub use crate::manifests::{network_data, source_in};
    pub use crate::model::baking::{BakeSettings, NodeImage, NodeImages, baked_specs};
}

/// What keeps a guest from being current, for alerts.
pub mod upkeep {
    pub use crate::fleet::upkeep::{Concern, concerns, draining, rollout_progress};
}

/// Add-ons: manifests that are applied in a guest, kept in sync and pruned.
pub mod addons {
    pub use crate::features::addons::{BuiltIn, MAX_REMOVED, built_in};
    pub use crate::model::addons::{Addon, Request, Source, Variables};

    /// One sync of a guest's add-ons. Shared with the simulator, and not a stable API.
    #[doc(hidden)]
    pub mod sync {
        pub use crate::features::addons::guest_objects::GuestObjects;
        pub use crate::features::addons::sync::{Loaded, sync};
    }

    /// The record of applied objects, which decides what is applied again and what is pruned.
    pub mod inventory {
        pub use crate::features::addons::inventory::{Entry, Inventory, ObjectId, fingerprint};
    }

    /// Parses the manifests of add-ons.
    pub mod manifest {
        pub use crate::features::addons::manifest::{Files, MAX_OBJECTS, Manifest, Usage, parse};
    }

    /// Decides whether an applied object is ready.
    pub mod readiness {
        pub use crate::features::addons::readiness::waiting_for;
    }
}

/// Lets the Cluster Autoscaler resize pools (ADR 22).
pub mod autoscaling {
    pub use crate::model::autoscaling::{AutoscalerState, Images, Range};
}

/// Decides the next step for the backups of one guest, which may no longer exist.
pub mod backup {
    pub use crate::features::backup::{
        Entry, History, Input, Outcome, Step, Storage, Task, TaskPod, blocked, failure,
        history_uid, next_step, outcome, record, state, trigger, warning,
    };
    pub use crate::model::backup::{BackupState, TIMEOUT};

    /// Renders the Pods that read and write backups.
    pub mod pod {
        pub use crate::features::backup::pod::{DOWNLOAD_PORT, Pods, location_arg};
        pub use crate::manifests::backup_pod::{MAIN, base, mount};
    }

    /// The site's HTTP proxy, through which backup and restore Pods reach S3.
    pub mod proxy {
        pub use crate::model::backup::proxy::BackupProxy;
    }

    /// Snapshots a guest's volumes for a backup.
    pub mod volumes {
        pub use crate::facts::backup::{key, of_file};
        pub use crate::features::backup::volumes::{Step, next_step};
    }
}

/// IPv4 CIDRs.
pub mod cidr {
    pub use crate::model::cidr::{Cidr, NotACidr};
}

/// Decides which effective spec a guest with a class runs.
pub mod class {
    pub use crate::fleet::class::{
        Admission, Merged, admit, admit_existing, class_status, frozen, merge, needs_admission,
        preview, refuse_restore, reject, tenant_of,
    };
    pub use crate::report::class::guest_status;

    /// Plans a GuestClusterRollout.
    pub mod rollout {
        pub use crate::fleet::class::rollout::refresh::{is_refresh_due, with_refresh};
        pub use crate::fleet::class::rollout::withdrawal::with_rollouts;
        pub use crate::fleet::class::rollout::{InfraVersions, Input, is_finished, plan, releases};
        pub use crate::fleet::class::rollout::{daemon_sets::DaemonSetProgress, is_stage_due};
    }
}

/// Revokes administrator kubeconfigs, and rotates the CAs and keys (ADR 8).
pub mod credentials {
    pub use crate::features::credentials::ADMIN_BINDING;
    pub use crate::model::access::{
        Grants, grants_of, group_bindings, only_revokes, remaining_subjects,
    };
    pub use crate::model::keys::Keys;
}

/// The steps of a plan, in order.
pub mod decide {
    pub use crate::facts::preflight::{
        OLDEST_KUBEVIRT, PreflightIssue, TESTED_KUBEVIRT, cdi_ignores_checksums, host_refusals,
        preflight_error,
    };
    pub use crate::model::version::{is_minor_upgrade, minor_release, parse_version};
    pub use crate::plan::{plan, plan_for_invalid_spec};

    /// Resolves the guest's API endpoint.
    pub mod endpoint {
        pub use crate::facts::endpoint::server;
        pub use crate::model::address::{canonical, published, requested};
    }
}

/// The desired state: a parsed and validated GuestCluster spec.
pub mod desired {
    pub use crate::lifecycle::promotion::promote;
    pub use crate::model::default_images::DefaultImages;
    pub use crate::model::desired::{
        Desired, Identity, InForce, NodeSettings, Pool, Settings, SpecErrors,
        placement_requirements,
    };
    pub use crate::model::revision::put_in_force;
}

/// Disruption reasons, and the quorum and drain rules shared with the Cluster API provider.
pub mod disruption {
    pub use crate::model::disruption::{
        DisruptionReason, DrainStep, drain_step, has_quorum, may_evict_without_host,
    };
}

/// Detects managed objects that others deleted or altered, in either cluster.
pub mod drift {
    pub use crate::facts::drift::managed;
    pub use crate::features::drift::{compare, is_tolerated};
    pub use crate::model::drift::{Finding, Managed, State};
}

/// Serves a guest's API through a shared Gateway, which routes by the TLS server name.
pub mod gateway {
    pub use crate::model::gateway::{Gateway, Route};
}

/// Stops a guest and keeps its disks and addresses.
pub mod hibernation {
    pub use crate::facts::mode::{has_stopped_vm, is_dormant};
}

/// Maps each machine to its tenant, guest, VM, VMI, launcher Pod and host.
pub mod inventory {
    pub use crate::facts::inventory::{Link, Objects, State, is_terminated, launcher, links};
}

/// Paces host drains by the latency of the guest's API, which a move can raise for a while.
pub mod latency {
    pub use crate::model::latency::Latency;
}

/// Mirrors a guest's LoadBalancer Services to the infrastructure cluster.
pub mod load_balancers {
    pub use crate::manifests::mirrors::{mirrors, published_ports};
    pub use crate::model::load_balancers::guest_service::{
        CONDITION, GuestService, ServiceRef, ServiceStatus,
    };
    pub use crate::model::load_balancers::limits::Limits;

    /// Selects the machines that receive the traffic of each mirror.
    pub mod backends {
        pub use crate::facts::backends::candidates;
    }
}

/// The state and lifecycle phase of each machine.
pub mod machines {
    pub use crate::facts::machines::{
        MachineView, POST_COMMANDS_PERIOD, Phase, machines, recorded, recorded_pools,
    };
}

/// Plans the actions and status of a `HostMaintenance`.
pub mod maintenance {
    pub use crate::fleet::maintenance::{
        Action, EvictionStatus, HostedMachine, Node, Observed, Plan, Request, affects_guest,
        draining_hosts, drains, eviction_status, forced_hosts, plan,
    };
}

/// Measures the MTU between a guest's hosts.
pub mod mtu {
    pub use crate::manifests::mtu::{CHECK, machine};
    pub use crate::model::mtu::{Measurement, VXLAN_OVERHEAD};
}

/// N+1 analysis: checks whether all machines would still fit if a host failed or was drained.
pub mod n_plus_one {
    pub use crate::facts::n_plus_one::{machines, unscheduled_machine};
    pub use crate::fleet::drains::Drains;
    pub use crate::fleet::headroom::Headroom;
    pub use crate::model::n_plus_one::{
        Analysis, Feasibility, Fleet, FleetMachine, FleetView, GuestAnalysis, Loss,
        TenantCapViolation, Zones, same_namespace, shortfall_message,
    };
}

/// Secondary networks, and the allocation of their addresses.
pub mod networks {
    pub use crate::model::networks::{AddressClaim, Networks, Nic, NicRecord, attachments};
    pub use guestcluster_foreign::multus::NetworkAttachmentDefinition;
}

/// Applies edits of a pool's labels and taints to its existing Nodes, and taints outdated Nodes.
pub mod node_update {
    pub use crate::facts::node_update::parse_taint;
    pub use crate::model::node_update::{NodeUpdate, format_taint};
}

/// The observed state: an owned snapshot of everything that a plan depends on.
pub mod observed {
    pub use crate::model::observed::{
        AlarmKind, Certificate, Components, Disk, Etcd, EtcdAlarm, EtcdDatabase, EtcdMaintenance,
        EtcdMember, Guest, GuestNode, GuestPod, Infra, Launcher, LocalVolume, Meta, Migratable,
        Migration, MigrationPolicy, NetworkPolicy, Observed, Pause, PodAddresses, PodCounts,
        Predecessor, Probe, Progress, Refusal, Secret, Service, Slice, Vm, Vmi, Volume,
    };
    pub use guestcluster_capacity::{Allocation, Host, Quantity, Usage};
    pub use guestcluster_placement::{
        SelectorKey, SelectorOperator, SelectorRequirement, VolumeAffinity,
    };
}

/// Allocates machine names without ever reusing one.
pub mod ordinals {
    pub use crate::facts::ordinals::Ordinals;
}

/// User and group IDs for the Pods that the operator runs in a guest's namespace on OpenShift.
pub mod pod_ids {
    pub use crate::model::pod_ids::PodIds;
}

/// Predicts which machines a spec change creates and deletes.
pub mod preview {
    pub use crate::fleet::preview::{
        Change, Loss, Operation, Preview, Step, UsableWorkers, losses, preview,
    };
}

/// Decides which optional lists are read from a guest. Shared with the simulator, and not a stable API.
#[doc(hidden)]
pub mod probes {
    pub use crate::facts::probes::{needs_requests, needs_services};
}

/// The facts that cannot be observed again, and must outlast a GuestCluster's status (ADR 24).
pub mod record {
    pub use crate::lifecycle::record::{for_recreation, from_backup, holders, predecessor};
}

/// Renders the managed objects as JSON.
pub mod render {
    pub use crate::manifests::{
        address_service, address_slice, bootstrap_options, can_migrate, cluster_labels, cni_digest,
        configuration_digest, endpoint_digest, endpoint_service, etcd_disk, files_digest,
        firmware_uuid, flannel, former_address_service, former_endpoint_service, golden,
        golden_for, golden_name, golden_name_for, golden_names, machine_disks, machine_labels,
        metadata, migrates_within, migration_name, migration_policy, migration_policy_digest,
        network_policy, node_file, owner, retained_labels, root_disk, secret_metadata,
        template_hash, template_hashes, user_data_metadata, virtual_machine, vmi_migration,
    };
    pub use crate::model::digest::{RENDER, digest};
}

/// Hides the machines that a restore replaces, so that the usual steps build a new control plane.
pub mod restore {
    pub use crate::model::restore::phase;

    pub use crate::model::restore::is_switching;

    /// The Pod that fetches, verifies and serves a restore's snapshot.
    pub mod server {
        pub use crate::features::restore::server::{add_etcdutl, objects};
        pub use crate::model::restore::SnapshotServer;
    }
}

/// How the infrastructure cluster behaves where platforms differ.
pub mod site {
    pub use crate::fleet::sample::sample_objects;
    pub use crate::manifests::network_policy::egress::site_egress;
    pub use crate::model::isolation::{IsolationSettings, IsolationState, SitePolicy};
    pub use crate::model::site::alteration::Guarantees;
    pub use crate::model::site::eviction::{DRAIN_TAINT, Eviction, EvictionRules};
    pub use crate::model::site::helper_pods::HelperPods;
    pub use crate::model::site::load_balancing::{
        LoadBalancing, REQUESTED_ADDRESS, exposed_ports, request_early_address, requested_addresses,
    };
    pub use guestcluster_capacity::Taint;
    pub use guestcluster_placement::Toleration;
}

/// Arithmetic on untrusted timestamps.
pub mod time {
    pub use crate::model::time::after;
}

/// Lets machines boot together and join in order (ADR 0005).
pub mod turns {
    pub use crate::model::turn::Turn;
}

/// PersistentVolumes for a guest's workloads, through KubeVirt's CSI driver.
pub mod volumes {
    pub use crate::model::volumes::{
        CLONE_TYPE, CsiObject, CsiSettings, CsiState, DRIVER, EXPANSION_GATE, FULL_COPY,
        HOTPLUG_GATE, ReclaimPolicy, gate_advice, missing_gates,
    };

    /// Compares the guest's VolumeAttachments with the volumes that are hotplugged into its VMs.
    pub mod attachments {
        pub use crate::model::volumes::attachments::{Attachment, Mismatch, mismatches};
    }

    /// Renders the CSI controller, which runs in the guest's namespace of the infrastructure cluster.
    pub mod controller {
        pub use crate::manifests::csi::controller::{KINDS, object};
    }

    /// Renders the CSI driver's objects inside the guest: RBAC, node plugin and StorageClasses.
    pub mod guest {
        pub use crate::manifests::csi::guest::objects;
    }

    /// VolumeSnapshots in a guest.
    pub mod snapshots {
        pub use crate::model::volumes::snapshots::Snapshot;
    }
}

/// Policy, identity and hardening inside a guest.
pub mod security {
    pub use crate::model::security::{
        CertificateRequest, GROUP_BINDINGS, SecurityAction, SecurityState,
    };
}
