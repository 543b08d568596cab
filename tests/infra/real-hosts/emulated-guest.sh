#!/bin/sh
# preKubeadmCommands for a node under software emulation.
#
# QEMU flushes its TLB and jump cache at every process switch, and Go's short sleeps cause thousands of those per
# second. Without coarser timers and longer time slices, the API server misses its own startup deadlines.
set -eu

# A machine on a fake host is not emulated.
[ -w /proc/sys/kernel/randomize_va_space ] || exit 0

for unit in containerd kubelet; do
	mkdir -p /etc/systemd/system/$unit.service.d
	cat > /etc/systemd/system/$unit.service.d/emulation.conf <<'UNIT'
[Service]
TimerSlackNSec=20ms
CPUSchedulingPolicy=batch
Environment=GOGC=400
ExecStartPre=/bin/sh -ec 'cd /sys/kernel/debug/sched; if [ -e base_slice_ns ]; then echo 20000000 > base_slice_ns; \
	else echo 80000000 > latency_ns; echo 10000000 > min_granularity_ns; fi'
UNIT
done

# QEMU reuses translated code only at the same address.
echo 'kernel.randomize_va_space = 0' > /etc/sysctl.d/emulation.conf
sysctl -q -p /etc/sysctl.d/emulation.conf

# Less garbage collection in the control plane, and fewer probes: three a second take much of a vCPU.
for pod in etcd kube-apiserver kube-controller-manager kube-scheduler; do
	probes='livenessProbe: {periodSeconds: 60}'
	[ $pod = kube-controller-manager ] || probes="$probes, readinessProbe: {periodSeconds: 30}"
	echo "spec: {containers: [{name: $pod, env: [{name: GOGC, value: '400'}], $probes}]}" \
		> /etc/kubernetes/patches/$pod-emulation.yaml
done

# At shutdown the API server can outlast systemd's 90 s, which leaves a slow VM too little of its grace period.
mkdir -p /etc/systemd/system/cri-containerd-.scope.d
printf '[Scope]\nTimeoutStopSec=20\n' > /etc/systemd/system/cri-containerd-.scope.d/emulation.conf

systemctl daemon-reload
systemctl restart containerd
