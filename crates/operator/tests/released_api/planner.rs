items! {
    guestcluster_planner { Action Hold Observed Plan Requeue Wanted plan upkeep }
    guestcluster_planner::action { Action Authority FirstBoot Hold Kind Object Plan Requeue UserData
        Victim }
    guestcluster_planner::chain { Link Objects State is_over launcher links }
    guestcluster_planner::cidr { Cidr NotACidr }
    guestcluster_planner::decide { Objection host_refusals objection plan upkeep }
    guestcluster_planner::decide::endpoint { asked_for canonical server told_to_users }
    guestcluster_planner::departure { Departure }
    guestcluster_planner::foresight { Answers Crowd Fleet FleetMachine FleetView Foresight Loss
        Outlook Zones machines newcomer sentence }
    guestcluster_planner::machines { MachineView Phase machines recorded }
    guestcluster_planner::maintenance { Action Node Plan Request Seat Seen Word concerns emptied
        plan word }
    guestcluster_planner::observed { Certificate Demand Disk Etcd EtcdMember Guest GuestNode
        GuestPod Holding Host Infra Instance Launcher Meta Migratable Migration MigrationPolicy
        Observed Probe Progress Property Quantity Reach Secret Service Slice Test Usage Vm Volume }
    guestcluster_planner::ordinals { Ordinals }
    guestcluster_planner::permissions { LEASE_RULES PROVIDER_RULES RULES Rule }
    guestcluster_planner::render { RENDER address_service address_slice can_migrate cluster_labels
        cni_digest configuration_digest endpoint_digest endpoint_service etcd_disk firmware_uuid
        flannel former_address_service former_endpoint_service golden golden_name machine_labels
        metadata migration migration_name migration_policy migration_policy_digest owner
        passes_within retained_labels root_disk secret_metadata template_hash user_data_metadata vm
        }
    guestcluster_planner::report { invalid status }
    guestcluster_planner::time { after }
    guestcluster_planner::wanted { Identity Pool Settings SpecErrors Wanted placed }
}

methods! {
    guestcluster_planner::action::Action { kind disruptive subject }
    guestcluster_planner::action::Authority { ALL secret }
    guestcluster_planner::action::Kind { api_version name }
    guestcluster_planner::action::Requeue { sooner }
    guestcluster_planner::cidr::Cidr { overlaps }
    guestcluster_planner::departure::Departure { FOR_GOOD returns as_str parse reason words }
    guestcluster_planner::foresight::Answers { short in_the_words_of }
    guestcluster_planner::foresight::Fleet { ask add }
    guestcluster_planner::foresight::Outlook { worst }
    guestcluster_planner::foresight::Zones { worst }
    guestcluster_planner::machines::MachineView { has_joined is_settled joined_before votes
        peer_address boot_failed has_lost_disk is_given_up is_stopped is_restarted leaves is_leaving
        is_unmanaged is_lost unhealthy_since phase trouble state host }
    guestcluster_planner::machines::Phase { as_str }
    guestcluster_planner::maintenance::Action { kind }
    guestcluster_planner::observed::GuestPod { held_up }
    guestcluster_planner::observed::Observed { is_endpoint_dark has_workers guest_pods_mut }
    guestcluster_planner::ordinals::Ordinals { last reserved }
    guestcluster_planner::wanted::Pool { requests memory has_devices }
    guestcluster_planner::wanted::Settings { UNHEALTHY_AFTER unhealthy_after }
    guestcluster_planner::wanted::Wanted { parse read pool has_service_address is_masqueraded
        endpoint control_plane_size worker_count }
}
