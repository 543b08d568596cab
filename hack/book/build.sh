#!/usr/bin/env bash
# Builds docs/ into target/book/html, with mdbook and mdbook-mermaid.
set -euo pipefail
shopt -s globstar

# Links that leave docs/ lead there.
source_url=${1:?usage: build.sh https://github.com/OWNER/REPOSITORY/blob/REF}
root=$(cd "$(dirname "$0")/../.." && pwd)
book=$root/target/book

rm -rf "$book"
mkdir -p "$book"
cp "$root"/hack/book/book.{toml,css} "$book"
cp -R "$root/docs" "$book/src"
cd "$book/src"
# mdBook renames this page, but not the links to it.
mv README.md index.md

# Prints a list item for each ADR, with $1 before its file name.
decisions() {
	for file in dev/adr/[0-9]*.md; do
		echo "- [$(sed -n '1s/^# //p' "$file")]($1${file##*/})"
	done
}
printf '# Decisions\n\n%s\n' "$(decisions '')" >dev/adr/index.md

for page in **/*.md; do
	slashes=${page//[^\/]/}
	sed -E -i \
		-e "s|\]\((\.\./){$((${#slashes} + 1))}|](${source_url%/}/|g" \
		-e 's|(\]\((\.\./)*)README\.md|\1index.md|g' \
		-e 's|(\]\([a-z./]*adr)/?\)|\1/index.md)|g' "$page"
done

# The manual's index is the only list of pages. Its last item is the ADRs.
summary=$(
	printf '# Summary\n\n[Manual](index.md)\n'
	sed -nE -e 's/^## (.*)/\n# \1\n/p' -e 's/^(- \[[^)]*\)).*/\1/p' index.md
	decisions dev/adr/ | sed 's/^/  /'
)
for page in **/*.md; do
	if [[ $summary != *"($page)"* ]]; then
		echo "docs/$page is not in the book: list it in docs/README.md" >&2
		exit 1
	fi
done
echo "$summary" >SUMMARY.md

mdbook-mermaid install "$book"
# mdbook-mermaid 0.17 looks for the theme buttons by their IDs of mdBook 0.4.
sed -E -i "s/getElementById\((\w+Theme)\)/getElementById('mdbook-theme-' + \1)/" "$book/mermaid-init.js"
mdbook build "$book" --dest-dir "$book/html"
