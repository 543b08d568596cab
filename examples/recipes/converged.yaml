# A Converged guest whose control plane holds up under its own workloads. See docs/recipes.md.
# Needs the package haproxy and the attachment default/vlan10. Replace RATE_MBIT, and the VIP and
# the namespace, which HAProxy's settings repeat.
# Applying this file creates a guest. For a running one, copy the fields into its own manifest.
apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata:
  name: branch
  namespace: tenant-a
spec:
  version: v1.36.3
  topology: Converged
  network:
    machine: {podTrafficNetwork: app}
  controlPlane:
    endpoint:
      type: VIP
      vip: {network: app, address: 192.0.2.5}
    machine:
      cpu: 8
      memory: 32Gi
      etcdDisk:
        size: 10Gi
      networks:
        - {name: app, attachment: default/vlan10, addressing: Static}
    node:
      preKubeadmCommands:
        # Fails if the image lacks the package.
        - systemctl disable --now haproxy.service
        - systemctl enable --now etcd-priority.service
      postKubeadmCommands:
        - systemctl enable --now api-proxy.service
      files:
        # Requests and limits. The suffix 1 sorts these patches after the operator's.
        - path: /etc/kubernetes/patches/etcd1+strategic.yaml
          content: |
            spec:
              containers:
                - name: etcd
                  resources:
                    requests: {cpu: 2, memory: 4Gi}
                    limits: {cpu: 4, memory: 8Gi}
        - path: /etc/kubernetes/patches/kube-apiserver1+strategic.yaml
          content: |
            spec:
              containers:
                - name: kube-apiserver
                  resources:
                    requests: {cpu: 1, memory: 2Gi}
        - path: /etc/kubernetes/patches/kube-controller-manager1+strategic.yaml
          content: |
            spec:
              containers:
                - name: kube-controller-manager
                  resources:
                    requests: {cpu: 500m, memory: 512Mi}
        - path: /etc/kubernetes/patches/kube-scheduler1+strategic.yaml
          content: |
            spec:
              containers:
                - name: kube-scheduler
                  resources:
                    requests: {cpu: 500m, memory: 512Mi}

        # HAProxy behind the VIP.
        - path: /etc/haproxy/api-proxy.cfg
          content: |
            global
              user haproxy
              group haproxy
            resolvers infrastructure
              nameserver dhcp "${NAMESERVER}:53"
            listen api
              mode tcp
              # transparent binds the VIP while another machine holds it.
              bind 192.0.2.5:16443 transparent
              log stdout format short daemon
              option tcplog
              # The Service chooses a member anew for each attempt.
              timeout connect 1s
              retries 5
              # Watches and exec sessions can be idle for long.
              timeout client 4h
              timeout server 4h
              option httpchk GET /readyz
              # The check refuses another guest's API. Clients' TLS passes through.
              default-server check check-ssl verify required ca-file /etc/kubernetes/pki/ca.crt
              server members "${CLUSTER}-api.tenant-a.svc.cluster.local:6443" resolvers infrastructure resolve-prefer ipv4 init-addr none
              server local 127.0.0.1:6443 backup no-check
        - path: /etc/systemd/system/api-proxy.service
          content: |
            [Unit]
            Description=HAProxy behind the API's VIP
            Wants=network-online.target
            After=network-online.target kubelet.service

            [Service]
            Type=notify
            Restart=always
            RestartSec=2
            SuccessExitStatus=143
            # The kubelet's copy has DHCP's nameserver. systemd-resolved may not forward .local names.
            ExecStartPre=sh -c "grep -m1 ^nameserver /etc/kubernetes/resolv.conf | sed 's/.* /NAMESERVER=/' >/run/api-proxy.env"
            ExecStartPre=sh -c "uname -n | sed 's/^/CLUSTER=/; s/-cp-[0-9]*$$//' >>/run/api-proxy.env"
            EnvironmentFile=-/run/api-proxy.env
            ExecStart=haproxy -Ws -f /etc/haproxy/api-proxy.cfg
            # The API server holds port 6443, and serves the VIP itself whenever this rule is absent.
            Environment="RULE=PREROUTING -i aux-app -d 192.0.2.5 -p tcp --dport 6443 -j DNAT --to-destination :16443"
            ExecStartPost=iptables -w -t nat -I $RULE
            ExecStopPost=-iptables -w -t nat -D $RULE

            [Install]
            WantedBy=multi-user.target

        # Priority for etcd's peer traffic.
        - path: /usr/local/sbin/etcd-priority
          permissions: "0755"
          content: |
            #!/bin/sh
            set -eu
            # Below what the host's link gives this machine, or the queue forms there instead.
            RATE_MBIT=900
            nic=$(ip -o -4 route show default | sed -n '1s/.* dev \([^ ]*\).*/\1/p')
            tc qdisc del dev "$nic" root 2>/dev/null || true
            [ "$1" = start ] || exit 0
            # The bursts last a millisecond.
            ceiling="ceil ${RATE_MBIT}mbit burst ${RATE_MBIT}kbit cburst ${RATE_MBIT}kbit quantum 65536"
            tc -batch - <<EOF
            qdisc add dev $nic root handle 1: htb default 20
            class add dev $nic parent 1: classid 1:1 htb rate ${RATE_MBIT}mbit $ceiling
            class add dev $nic parent 1:1 classid 1:10 htb prio 0 rate $((RATE_MBIT / 2))mbit $ceiling
            class add dev $nic parent 1:1 classid 1:20 htb prio 1 rate $((RATE_MBIT / 2))mbit $ceiling
            filter add dev $nic parent 1: protocol ip u32 match ip protocol 6 0xff match ip dport 2380 0xffff flowid 1:10
            filter add dev $nic parent 1: protocol ip u32 match ip protocol 6 0xff match ip sport 2380 0xffff flowid 1:10
            EOF
        - path: /etc/systemd/system/etcd-priority.service
          content: |
            [Unit]
            Description=Priority for etcd's peer traffic
            Wants=network-online.target
            After=network-online.target

            [Service]
            Type=oneshot
            RemainAfterExit=yes
            Restart=on-failure
            RestartSec=5
            ExecStart=/usr/local/sbin/etcd-priority start
            ExecStop=/usr/local/sbin/etcd-priority stop

            [Install]
            WantedBy=multi-user.target
