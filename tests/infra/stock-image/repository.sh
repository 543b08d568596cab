#!/bin/sh
# repository.sh FROM TO: moves Debian packages into a flat repository.
set -eu
for file in "$1"/*.deb; do
	name=$(dpkg-deb --field "$file" Package).deb
	dpkg-deb --field "$file"
	printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(wc -c < "$file")" "$(sha256sum "$file" | cut -d ' ' -f 1)"
	mv "$file" "$2/$name"
done > "$2/Packages"
