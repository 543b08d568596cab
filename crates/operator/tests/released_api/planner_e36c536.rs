//! Generated from the planner's sources at e36c536, whose paths include those of 0ab9767.

items! {
    guestcluster_planner { Action Blocker Desired Hold Observed Plan Requeue Wanted permissions plan
        plan_for_invalid_spec upkeep }
    guestcluster_planner::action { Action Authority Blocker CaKind CredentialsAction EtcdOperation
        Executor FirstBoot Hold Kind LoadBalancerAction NodeAnnotation Object Outcome Plan Requeue
        RestoreAction UserData VersionedRef Victim }
    guestcluster_planner::addons { Addon BuiltIn MAX_REMOVED Request Source Variables built_in }
    guestcluster_planner::addons::inventory { Entry Inventory ObjectId fingerprint }
    guestcluster_planner::addons::manifest { Files MAX_OBJECTS Manifest Usage parse }
    guestcluster_planner::addons::readiness { waiting_for }
    guestcluster_planner::autoscaling { AutoscalerState Images Range }
    guestcluster_planner::backup { BackupState Entry History Input Outcome Step Storage TIMEOUT Task
        TaskPod blocked history_uid next_step next_step_with outcome record state state_with trigger
        }
    guestcluster_planner::backup::pod { DOWNLOAD_PORT MAIN Pods base location_arg mount }
    guestcluster_planner::backup::proxy { BackupProxy }
    guestcluster_planner::backup::volumes { Step key next_step of_file }
    guestcluster_planner::chain { Link Objects State is_over launcher links }
    guestcluster_planner::cidr { Cidr NotACidr }
    guestcluster_planner::class { Admission Merged admit admit_existing class_status frozen
        guest_status merge needs_admission preview refuse_restore reject tenant_of }
    guestcluster_planner::class::rollout { InfraVersions Input is_finished plan releases }
    guestcluster_planner::credentials { ADMIN_BINDING Keys }
    guestcluster_planner::decide { Objection PreflightIssue TESTED_KUBEVIRT cdi_ignores_checksums
        host_refusals is_minor_upgrade minor_release objection parse_version plan
        plan_for_invalid_spec preflight_error upkeep }
    guestcluster_planner::decide::endpoint { asked_for canonical published requested server
        told_to_users }
    guestcluster_planner::departure { Departure }
    guestcluster_planner::desired { Desired Identity NodeSettings Pool Settings SpecErrors
        placement_requirements }
    guestcluster_planner::disruption { DisruptionReason DrainStep drain_step has_quorum
        may_evict_without_host }
    guestcluster_planner::drift { Finding Managed State compare managed }
    guestcluster_planner::foresight { Answers Crowd Fleet FleetMachine FleetView Foresight Loss
        Outlook Zones machines newcomer sentence }
    guestcluster_planner::gateway { Gateway Route }
    guestcluster_planner::hibernation { has_stopped_vm is_dormant }
    guestcluster_planner::inventory { Link Objects State is_terminated launcher links }
    guestcluster_planner::latency { Latency }
    guestcluster_planner::load_balancers { CONDITION GuestService Limits ServiceRef ServiceStatus
        mirrors published_ports }
    guestcluster_planner::load_balancers::backends { candidates }
    guestcluster_planner::machines { MachineView Phase machines recorded recorded_pools }
    guestcluster_planner::maintenance { Action EvictionStatus HostedMachine Node Observed Plan
        Request Seat Seen Word affects_guest concerns draining_hosts drains emptied eviction_status
        forced_hosts plan word }
    guestcluster_planner::mtu { CHECK Measurement VXLAN_OVERHEAD machine }
    guestcluster_planner::n_plus_one { Analysis Drains Feasibility Fleet FleetMachine FleetView
        GuestAnalysis Headroom Loss TenantCapViolation Zones machines same_namespace
        shortfall_message unscheduled_machine }
    guestcluster_planner::networks { AddressClaim NetworkAttachmentDefinition Networks Nic NicRecord
        attachments }
    guestcluster_planner::node_update { NodeUpdate format_taint parse_taint }
    guestcluster_planner::observed { AlarmKind Allocation Certificate Demand Disk Etcd EtcdAlarm
        EtcdDatabase EtcdMaintenance EtcdMember Guest GuestNode GuestPod Holding Host Infra Instance
        Launcher Meta Migratable Migration MigrationPolicy NetworkPolicy Observed Pause Predecessor
        Probe Progress Property Quantity Reach Secret SelectorKey SelectorOperator
        SelectorRequirement Service Slice Test Usage Vm Vmi Volume VolumeAffinity }
    guestcluster_planner::ordinals { Ordinals }
    guestcluster_planner::pod_ids { PodIds }
    guestcluster_planner::preview { Change Operation Preview Step preview }
    guestcluster_planner::render { RENDER address_service address_slice bootstrap_options
        can_migrate cluster_labels cni_digest configuration_digest digest endpoint_digest
        endpoint_service etcd_disk firmware_uuid flannel former_address_service
        former_endpoint_service golden golden_for golden_name golden_name_for golden_names
        machine_disks machine_labels metadata migrates_within migration migration_name
        migration_policy migration_policy_digest network_policy node_file owner passes_within
        retained_labels root_disk secret_metadata template_hash template_hashes user_data_metadata
        virtual_machine vm vmi_migration }
    guestcluster_planner::report { invalid status }
    guestcluster_planner::restore { phase }
    guestcluster_planner::restore::server { SnapshotServer add_etcdutl objects }
    guestcluster_planner::time { after }
    guestcluster_planner::turns { Turn }
    guestcluster_planner::volumes { CsiObject CsiSettings CsiState DRIVER EXPANSION_GATE
        HOTPLUG_GATE gate_advice missing_gates }
    guestcluster_planner::volumes::attachments { Attachment Mismatch mismatches }
    guestcluster_planner::volumes::controller { KINDS object }
    guestcluster_planner::volumes::guest { objects }
    guestcluster_planner::volumes::snapshots { Snapshot }
    guestcluster_planner::wanted { Identity Pool Settings SpecErrors Wanted placed }
}

methods! {
    guestcluster_planner::action::Action { depends_on kind id disruptive describe subject }
    guestcluster_planner::action::CaKind { ALL required secret }
    guestcluster_planner::action::Kind { api_version name }
    guestcluster_planner::action::Requeue { sooner }
    guestcluster_planner::action::UserData { waits }
    guestcluster_planner::addons::Addon { revision }
    guestcluster_planner::addons::inventory::Entry { is_prunable may_be_restored }
    guestcluster_planner::addons::inventory::ObjectId { rank is_secret }
    guestcluster_planner::autoscaling::AutoscalerState { get request }
    guestcluster_planner::autoscaling::Images { new }
    guestcluster_planner::backup::History { of completed rehearsals proven }
    guestcluster_planner::backup::Task { as_str pod_name }
    guestcluster_planner::backup::TaskPod { of }
    guestcluster_planner::backup::pod::Pods { save prune download rehearse }
    guestcluster_planner::backup::proxy::BackupProxy { new apply }
    guestcluster_planner::backup::volumes::Step { fail }
    guestcluster_planner::cidr::Cidr { overlaps prefix_len }
    guestcluster_planner::credentials::Keys { parse }
    guestcluster_planner::desired::Desired { read parse parse_partial pool image_of
        shared_image_namespaces has_service_address is_masqueraded endpoint addons_revision
        control_plane_size worker_count allocatable }
    guestcluster_planner::desired::Identity { of owner_uid }
    guestcluster_planner::desired::NodeSettings { merged }
    guestcluster_planner::desired::Pool { requests overcommitted_cpu memory size has_devices }
    guestcluster_planner::desired::Settings { UNHEALTHY_AFTER unhealthy_after }
    guestcluster_planner::disruption::DisruptionReason { FOR_GOOD returns words PERMANENT
        is_temporary as_str parse reason description }
    guestcluster_planner::drift::Managed { is_in_guest manifest }
    guestcluster_planner::drift::State { has_drifted }
    guestcluster_planner::latency::Latency { record }
    guestcluster_planner::load_balancers::GuestService { new }
    guestcluster_planner::machines::MachineView { is_settled is_given_up leaves trouble has_joined
        is_bootstrapped joined_before votes peer_address boot_failed boot has_lost_disk
        is_marked_failed is_stopped is_restarted removal_reason is_leaving is_unmanaged is_lost
        unhealthy_since phase host problem state }
    guestcluster_planner::machines::Phase { as_str }
    guestcluster_planner::maintenance::Action { kind }
    guestcluster_planner::mtu::Measurement { parse }
    guestcluster_planner::n_plus_one::Analysis { short in_the_words_of failing_hosts
        with_stable_messages }
    guestcluster_planner::n_plus_one::Drains { is_empty analyze }
    guestcluster_planner::n_plus_one::Fleet { ask analyze add headroom }
    guestcluster_planner::n_plus_one::GuestAnalysis { worst }
    guestcluster_planner::n_plus_one::Zones { worst }
    guestcluster_planner::networks::NicRecord { parse }
    guestcluster_planner::node_update::NodeUpdate { drops }
    guestcluster_planner::observed::AlarmKind { ALL as_str }
    guestcluster_planner::observed::Disk { is_populated }
    guestcluster_planner::observed::Etcd { has_alarm }
    guestcluster_planner::observed::GuestPod { held_up eviction_errors }
    guestcluster_planner::observed::Observed { is_endpoint_dark is_waiting is_endpoint_down
        has_workers guest_pods_mut }
    guestcluster_planner::observed::Pause { from_reason }
    guestcluster_planner::observed::Probe<()> { known }
    guestcluster_planner::ordinals::Ordinals { last reserved }
    guestcluster_planner::pod_ids::PodIds { of_namespace apply }
    guestcluster_planner::turns::Turn { WAITING parse }
}
