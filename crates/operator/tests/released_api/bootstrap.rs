items! {
    guestcluster_bootstrap { API_SERVER_PORT Amount Binding ClusterConfig Components
        ENCRYPTION_ALGORITHM Endpoint Error MachineConfig PATCHES PlainFile Reservation Role Secrets
        Size TOKEN_LIFETIME Taint TaintEffect USER_DATA_KEY UserData Version argument
        cluster_configuration converged_files is_domain is_kubelet_label kernel_files meta_data
        node_label node_taint render scrubbed }
    guestcluster_bootstrap::console { Boot PREFIX read }
}

methods! {
    guestcluster_bootstrap::Reservation { of }
    guestcluster_bootstrap::Role { is_control_plane }
    guestcluster_bootstrap::Taint { control_plane }
    guestcluster_bootstrap::UserData { expose to_secret }
    guestcluster_bootstrap::Version { SUPPORTED_MINORS minor patch }
}
