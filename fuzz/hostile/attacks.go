package main

import "weida/internal/lists"

// attack is one kind of hostile behaviour.
type attack struct {
	name string
	what string // in one line
	run  func(*attacker)
	// fill messages of fillSize bytes are in the attacked queue at the start.
	fill, fillSize int
	// leaves names what the attack leaves in the queue by design. Deleting the queue must release it.
	leaves string
	// fills means that the attack takes all connection slots, so new clients may be refused.
	fills bool
	// want are refusals that the attacker has to see.
	want []string
}

// attacks lists all attacks in the order in which they run.
var attacks = []attack{
	{name: "calm", what: "no attack: the natural variation of the figures", run: func(*attacker) {}},
	{name: "burn", what: "no attack: a process that uses as much CPU as an attacker", run: burn},

	{
		name: "half-open", what: "untrusted: handshakes that stop after their first packets", run: halfOpen,
		fills: true,
	},
	{
		name: "strangers", what: "untrusted: wrong key, no key, wrong protocol, over and over", run: strangers,
		want: []string{"key turned away"},
	},
	{name: "noise", what: "untrusted: datagrams of garbage, 10,000 a second", run: noise},
	{name: "replay-packets", what: "untrusted: a recorded session's datagrams, again and again", run: replayPackets},
	{
		name: "crowd", what: "the maximum number of connections for one key, all idle", run: crowd,
		want: []string{"connection closed with 2003 This key has 256 connections, and may have no more"},
	},
	{
		name: "vanish", what: "connections with open streams whose client disappears without closing them", run: vanish,
	},

	{name: "streams", what: "the maximum number of streams, one byte on each", run: floodStreams},
	{name: "open-and-reset", what: "streams of every kind, opened and reset at once", run: openAndReset},
	{
		name: "giant-lengths", what: "length prefixes, bodies, credits and counts near 2^62", run: giantLengths,
		want: []string{"E1101 malformed", "E1002 too_large"},
	},
	{name: "trickle", what: "first frames, messages and bodies, a byte at a time", run: trickle},
	{name: "unfinished", what: "messages of 64 KiB on all streams, each without its last bytes", run: unfinished},
	{name: "nameless-bodies", what: "bodies that no frame names, frames whose bodies never come", run: namelessBodies},
	{
		name: "replay-frames", what: "the same messages and settles again and again", run: replayFrames,
		want: []string{"E1006 bad_sequence", "E3001 stale_settle"},
	},

	{
		name: "producers", what: "producers up to the limit, with the longest ids", run: crowdProducers,
		leaves: "its producers",
	},
	{
		name: "subscriptions", what: "durable subscriptions up to the limit", run: crowdSubscriptions,
		fill: 2000, fillSize: 64, leaves: "its subscriptions", want: []string{"E3004 too_many_subscriptions"},
	},
	{
		name: "never-read", what: "consumers with maximum credit that read nothing, each superseding the last",
		run: neverRead, fill: 60_000, fillSize: 64,
	},
	{
		name: "settles-of-nothing", what: "settles of deliveries that do not exist, half without reading the answers",
		run: settleNothing, want: []string{"E3001 stale_settle"},
	},
	{name: "credits", what: "an endless run of credit frames", run: credits},
	{
		name: "peeks", what: "peeks of a thousand messages in a loop, half of them not read", run: peeks,
		fill: 2000, fillSize: 16 << 10,
	},
	{
		name: "requests", what: "unsubscribes and retires of unknown names, purges without the admin role", run: requests,
		want: []string{"E1201 not_allowed"},
	},
	{
		name: "unread-refusals", what: "messages that are refused, whose refusals are not read", run: unreadRefusals,
	},

	{name: "channel-pieces", what: "messages on a channel, one byte in each CHANNEL_DATA", run: channelPieces},
	{name: "channel-resets", what: "channels up to the limit, opened and reset at once", run: channelResets},
	{
		name: "channel-violations", what: "channels out of order, above the limit and beyond their window",
		run: channelViolations, want: []string{"E1101 malformed"},
	},

	{
		name: "admin-host", what: "HTTP: wrong hosts, foreign origins, changes without the header", run: adminHost,
		want: []string{"HTTP 403"},
	},
	{
		name: "admin-bodies", what: "HTTP: endless bodies and endless headers", run: adminBodies,
		want: []string{"HTTP 413", "HTTP 431"},
	},
	{name: "admin-slow", what: "HTTP: hundreds of connections that send headers slowly or not at all", run: adminSlow},
}

func attackNamed(name string) (attack, bool) {
	return lists.Lookup(attacks, func(a attack) bool { return a.name == name })
}

// burn uses the CPU and does not touch the node.
func burn(f *attacker) {
	f.each(2, func(int) error {
		x := uint64(1)
		for range 1 << 20 {
			x ^= x << 13
			x ^= x >> 7
			x ^= x << 17
		}
		f.did("rounds", int(x&1)+1)
		return nil
	})
}
