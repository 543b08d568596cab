# shellcheck shell=sh
# Keeps $1 CPUs busy, each on 256Mi of memory, and writes to /data. Fails once any part stops.
pids=
trap 'kill $pids $! || true' EXIT
trap exit TERM
for _ in $(seq "$1"); do
	dd if=/dev/zero of=/dev/null bs=256M &
	pids="$pids $!"
done
while :; do
	for pid in $pids; do kill -0 "$pid"; done
	dd if=/dev/urandom of=/data/load bs=1M count=64 conv=fsync &
	wait $!
done
