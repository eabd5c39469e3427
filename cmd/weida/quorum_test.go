package main

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/wire"
)

// A stalled follower lags by no entries, and by the whole time it has been silent.
func TestSilentFollowerLags(t *testing.T) {
	const now = 1_000_000
	g := &status.GroupQuorum{Group: "queue/a", LeaderID: 1, CurrentVoters: []status.ReplicaState{
		{ReplicaID: 1, LogEndOffset: 9, LastFetchTimestamp: -1, LastCaughtUpTimestamp: now},
		{ReplicaID: 2, LogEndOffset: 9, LastFetchTimestamp: now - 100, LastCaughtUpTimestamp: now - 60_000}, // idle
		{ReplicaID: 3, LogEndOffset: 9, LastFetchTimestamp: now - 12_345, LastCaughtUpTimestamp: now - 12_345},
		{ReplicaID: 4, LogEndOffset: 9, LastFetchTimestamp: now - 9_999, LastCaughtUpTimestamp: now - 9_999, Lost: "Emptied"},
		{ReplicaID: 5, LogEndOffset: -1, LastFetchTimestamp: -1, LastCaughtUpTimestamp: -1, Lost: "Damaged"},
	}}
	if entries, ms := maxLag(g); entries != 0 || ms != 12_345 {
		t.Errorf("%d entries, %d ms", entries, ms)
	}
	var b strings.Builder
	printReplication(&b, g, false, time.UnixMilli(now))
	if n := strings.Count(b.String(), "(silent"); n != 1 || !strings.Contains(b.String(), "Follower (silent for 12 s)") {
		t.Error(b.String())
	}
	for _, want := range []string{
		"Lost (Emptied), silent since 1970-01-01T00:16:30Z; another one takes its place",
		"Lost (Damaged), of which its leader never heard; another one takes its place",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("it does not say %q: %s", want, b.String())
		}
	}
}

// TestUnknownIsADash checks that unknown values print as a dash.
func TestUnknownIsADash(t *testing.T) {
	g := &status.GroupQuorum{Group: "queue/a", LeaderID: 1, CurrentVoters: []status.ReplicaState{
		{ReplicaID: 1, ReplicaDirectoryID: "d1", LogEndOffset: 72, LastFetchTimestamp: -1, LastCaughtUpTimestamp: 5_000},
		{ReplicaID: 2, ReplicaDirectoryID: "d2", LogEndOffset: -1, LastFetchTimestamp: -1, LastCaughtUpTimestamp: -1},
	}}
	if entries, ms := maxLag(g); entries != -1 || ms != -1 {
		t.Errorf("a member that said nothing lags by %d entries and %d ms", entries, ms)
	}
	var b bytes.Buffer
	printVoters(&b, g, &status.QuorumResponse{})
	printReplication(&b, g, true, time.UnixMilli(5_000))
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"MaxFollowerLag: - MaxFollowerLagTimeMs: -", "2 d2 - - - - Follower"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in %q", want, text)
		}
	}
}

// TestDescribeError checks that the error for a leaderless group does not advise asking its leader.
func TestDescribeError(t *testing.T) {
	why := "no leader is known here; 1 of 3 voters answer, and 2 are needed for a leader"
	g := &status.GroupQuorum{Group: "queue/a", LeaderID: -1, ErrorCode: int16(wire.NotLeader), ErrorMessage: &why}
	got := describeError(g, errors.New("Ask the leader"))
	if !strings.Contains(got, why) || strings.Contains(got, "Ask the leader") || !strings.Contains(got, "E5014") {
		t.Errorf("told %q", got)
	}
}
