// Package compat tests today's code against the releases that release_test.go lists. It has tests only. They use the
// binary, the wire and the exported API, so they stay the same when code moves.
//
// A plain `go test` needs no git history. It compares today's code with the files in testdata/COMMIT, which that
// release generated:
//
//	api.txt           the promised Go names, from 0.7.0 on
//	surface.txt       the commands, flags, exit codes, routes, JSON keys and metrics that it added
//	stores.tar.zst    data directories after a stop and after a kill, with messages, producers and a subscription
//	delivery.tar.zst  data directories with policies, headers, delays, leases and dead letters
//	clients.tar.zst   data directories with clients, tokens, open deliveries and file connectors
//	written.tar.zst   data directories with a written queue and a data-loss event
//	backup.tar.zst    a backup file
//	routing.tar.zst   data directories and a backup file with exchanges, keys, priorities and messages of AMQP
//	groups.tar.zst    the same with message groups, routed dead letters, maximum lengths and zones
//	history.tar.zst   the same with histories, streams, named readers, a pause and defaults for queues
//	teams.tar.zst     the same with quotas, issuers, passwords, limits of clients and defaults for streams
//	delays.tar.zst    the same with delayed messages, a hashing exchange, a stored policy and a redo file
//	spared.tar.zst    the same with dormant replicas, and messages from before a policy's time to live
//	python.txt        the public names of the Python package that the release added
//	javascript.txt    those of the JavaScript package
//
// Each archive also records what its files hold. The keys and tokens in it were made for it and protect nothing.
// testdata/version5.tar.zst is a delivery.tar.zst of store format 2, which no release in the list writes.
//
// testdata/COMMIT/program is written by hand. It is a user's program for that release, with its output.
//
// System tests also run the latest release's nodes and clients beside today's. They build it from git, and keep it in
// weida-compat/COMMIT in the user's cache directory. The long tier builds every release, and has more load.
// It also takes 5,000 queues through a held upgrade, the return and a full upgrade; -queues sets their number.
//
// This command writes the generated files that are missing, such as all those of a release that was just listed. It
// reads only the release, so it cannot hide a break in today's code:
//
//	go test -tags full ./fuzz/compat -run TestGenerate -generate
package compat
