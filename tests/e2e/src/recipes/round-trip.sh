#!/bin/sh
# round-trip.sh PEER: prints the median seconds of a TCP handshake with etcd's peer port, while this
# machine sends all it can to PEER's port 5201.
set -eu
for _ in $(seq 32); do
	timeout 7 socat -u /dev/zero "TCP:$1:5201,linger=0" &
done
sleep 2
python3 - "$1" <<'END'
import socket, statistics, sys, time

def handshake():
    time.sleep(0.1)
    started = time.monotonic()
    socket.create_connection((sys.argv[1], 2380), 10).close()
    return time.monotonic() - started

print(statistics.median(handshake() for _ in range(9)))
END
wait
