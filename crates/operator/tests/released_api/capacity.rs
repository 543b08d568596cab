items! {
    guestcluster_capacity { Holding Host InitContainer Kubelet Launcher NotAQuantity PodShape
        Quantity Requests Rounding Taint Threshold Usage amount guest_memory }
    guestcluster_capacity::resource { CPU EPHEMERAL_STORAGE HUGEPAGES MEMORY PODS }
}

methods! {
    guestcluster_capacity::Kubelet { allocatable }
    guestcluster_capacity::Launcher { new requests memory_overhead }
    guestcluster_capacity::PodShape { requests }
    guestcluster_capacity::Quantity { units from_milli ceil whole milli }
    guestcluster_capacity::Requests { new with of iter add take raise }
    guestcluster_capacity::Usage { hold release of free }
}
