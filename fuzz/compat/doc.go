// Package compat tests today's code against release e8dceff. It has tests only. They use the binary, the wire and the
// exported API, so they stay the same when code moves.
//
// A plain `go test` needs no git history. It compares today's code with the files in testdata:
//
//	stores.tar.zst  data directories that the released binary wrote, with a record of what they hold
//	api.txt         the exported Go identifiers
//	surface.txt     commands, flags, exit codes, admin routes, JSON keys and metric names
//
// version5.tar.zst has data directories that were written at cluster version 5, with headers, delays, a lease, a move
// under way, an ended producer id, policies and a token. TestWriteVersion5 wrote it, and does not replace it.
//
// version6.tar.zst has those of a cluster whose written queue has the unflushed flag, and a data-loss event in its
// snapshot. TestWriteVersion6 wrote it.
//
// The keys in the archives were made for them and protect nothing.
//
// With WEIDA_CLUSTER=1 the tests also run released nodes and clients beside today's. They build the release from git
// and keep it in the user's cache directory. WEIDA_RELEASE_SOURCE names a directory with the release's sources
// instead, and WEIDA_RELEASE_BINARY a ready binary. WEIDA_LONG=1 raises the load.
//
// This command writes testdata again. It reads the release, so it cannot hide a break in today's code:
//
//	go test ./fuzz/compat -run TestGenerate -generate
package compat
