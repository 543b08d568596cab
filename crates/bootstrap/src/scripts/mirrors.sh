#!/bin/sh
# Makes containerd read the registry mirrors. Prints a warning if it cannot.
#
# containerd 1.x reads no mirror directory by default. 2.x defaults to a list of two, which its transfer
# service takes for a single path.
set -eu
mirrors=/etc/containerd/certs.d
config=/etc/containerd/config.toml
table='/^ *\[.*[.]registry\]$/,/^ *\[/'

config_path() {
    containerd config dump | sed -n "$table s/^ *config_path = .\\(.*\\).\$/\\1/p" | head -n 1
}

# rewrite SED_SCRIPT: replaces the configuration with its complete form, which is valid for this version.
rewrite() {
    containerd config dump | sed -e "$table s|^\\( *config_path = \\).*|\\1\"$dir\"|" -e "$1" >"$config.new"
    [ ! -e "$config" ] || [ -e "$config.orig" ] || cp "$config" "$config.orig"
    mv "$config.new" "$config"
}

# preKubeadmCommands may install containerd later.
settings=$(containerd config dump 2>/dev/null) || exit 0
if echo "$settings" | grep -Eq '^ *\[.*[.]registry[.](mirrors[.]|configs[.].*[.]tls)'; then
    echo "containerd rejects mirror files beside its inline registry.mirrors or TLS settings: remove those"
    exit 0
fi

path=$(config_path 2>/dev/null)
dir=${path%%:*}
dir=${dir:-$mirrors}
if [ "$dir" != "$mirrors" ]; then
    mkdir -p "$dir"
    cp -R "$mirrors/." "$dir"
fi
[ "$path" != "$dir" ] || exit 0
# Before 2.1, a list works.
[ -z "$path" ] || ! containerd --version | grep -Eq ' v?(1|2[.]0)[.]' || exit 0

rewrite ''
# An imported file overrides the setting. Its content is in the configuration now.
[ "$(config_path 2>/dev/null)" = "$dir" ] || rewrite 's/^imports = .*/imports = []/'
systemctl try-restart containerd.service
[ "$(config_path 2>/dev/null)" = "$dir" ] || echo "set containerd's registry config_path to $dir"
