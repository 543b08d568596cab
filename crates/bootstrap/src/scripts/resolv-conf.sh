#!/bin/sh
# Writes the kubelet's resolv.conf. KubeVirt's DHCP server passes on the launcher Pod's search
# domains, under which short names in the guest would resolve to the infrastructure's Services.
set -eu

source=/run/systemd/resolve/resolv.conf
[ -e "$source" ] || source=/etc/resolv.conf
target=/etc/kubernetes/resolv.conf

touch "$target"
# Keep the last result if DHCP has not answered yet.
grep -qs '^nameserver' "$source" || exit 0
awk '
    $1 != "search" && $1 != "domain" { print; next }
    {
        kept = ""
        for (i = 2; i <= NF; i++) if (cluster == "" && $i ~ /^svc[.]/) cluster = substr($i, 5)
        for (i = 2; i <= NF; i++) if ($i != cluster && $i !~ "(^|[.])svc[.]" cluster "$") kept = kept " " $i
        if (kept != "") print $1 kept
    }
' "$source" >"$target"
