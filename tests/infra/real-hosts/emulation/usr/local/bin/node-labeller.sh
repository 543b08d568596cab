#!/bin/sh
# KubeVirt's script creates /dev/kvm if the kernel lists it. These hosts only emulate.
HYPERVISOR_DEVICE=none PREFERRED_VIRTTYPE=qemu exec /usr/bin/node-labeller.sh
