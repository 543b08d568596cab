set -u
trap 'exit 0' TERM INT
last=
while :; do
  if [ -s /run/flannel/subnet.env ]; then
    . /run/flannel/subnet.env
    # flanneld writes the bridge's own address; host-local wants the range that it lies in.
    FLANNEL_SUBNET=$(ipcalc -n "$FLANNEL_SUBNET" | sed s/NETWORK=//)/${FLANNEL_SUBNET#*/}
    if [ "$FLANNEL_SUBNET $FLANNEL_MTU" != "$last" ]; then
      cat > /etc/cni/net.d/.10-flannel.new <<CONF
{"cniVersion":"1.0.0","name":"flannel","plugins":[
{"type":"bridge","bridge":"cni0","isGateway":true,"isDefaultGateway":true,"hairpinMode":true,"ipMasq":false,"mtu":$FLANNEL_MTU,
"ipam":{"type":"host-local","ranges":[[{"subnet":"$FLANNEL_SUBNET"}]],"routes":[{"dst":"$FLANNEL_NETWORK"}]}},
{"type":"portmap","capabilities":{"portMappings":true}}]}
CONF
      mv /etc/cni/net.d/.10-flannel.new /etc/cni/net.d/10-flannel.conflist
      last="$FLANNEL_SUBNET $FLANNEL_MTU"
      echo "wrote the CNI configuration for $last"
    fi
    sleep 30 &
  else
    sleep 1 &
  fi
  wait $!
done
