module guestcluster.dev/tests/tools/pause

go 1.27.0
