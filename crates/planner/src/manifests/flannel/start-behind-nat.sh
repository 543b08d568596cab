ip=$(which ip)
if ! $ip -d link show flannel.1 2>/dev/null | grep -Eq 'noudpcsum|no ?udp_csum'; then
  $ip link del flannel.1 2>/dev/null || true
  nic=$($ip -o addr show to "$FLANNELD_IFACE" | awk '{print $2}')
  mac=$(printf 02:00:%02x:%02x:%02x:%02x $(echo "$FLANNELD_PUBLIC_IP" | tr . ' '))
  $ip link add flannel.1 address "$mac" type vxlan id 1 dev "$nic" dstport PORT nolearning noudpcsum
fi
exec /opt/bin/flanneld "$@"
