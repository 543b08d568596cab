#!/bin/sh
# A CNI plugin that fakes Multus: connects each network NAME that a Pod requests to the host's bridge br-NAME.
set -eu
config=$(cat)
if [ "$CNI_COMMAND" = ADD ]; then
	# The annotation is a JSON list inside a JSON string. Each of its entries ends up on a line of its own.
	echo "$config" | grep -o '"k8s.v1.cni.cncf.io/networks":"[^]]*' | tr -d '\134' | tr '}' '\n' | while read -r entry; do
		field() { echo "$entry" | sed -n "s/.*\"$1\":\"\\([^\"]*\\)\".*/\\1/p"; }
		[ -n "$(field interface)" ] || continue
		port=m$(echo "$CNI_CONTAINERID $entry" | sha256sum | cut -c 1-12)
		ip link add "$port" up master "br-$(field name)" type veth \
			peer name "$(field interface)" address "$(field mac)" netns "$CNI_NETNS"
		nsenter --net="$CNI_NETNS" ip link set "$(field interface)" up
	done
fi
echo '{"cniVersion": "1.0.0", "supportedVersions": ["1.0.0"]}'
