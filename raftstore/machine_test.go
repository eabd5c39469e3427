package raftstore

import (
	"testing"

	"weida/fsync/memfs"
)

// commitList is a machine that records the commit indexes of its leader.
type commitList struct {
	*kv
	commits *[]Index
}

func (l commitList) LeaderCommitted(commit Index) { *l.commits = append(*l.commits, commit) }

// The first append to a restarted follower covers what it missed. An entry that it gets live is not committed yet.
func TestLeaderCommittedTellsMissedEntriesFromNewOnes(t *testing.T) {
	c, lead := threeNodes(t, 71)
	follower := c.rest(lead)[0]
	c.crash(follower, false, memfs.KeepAll)
	lead.kvs[1].must(put("missed", "body"))
	c.settle()
	missed := lead.kvs[1].lastI
	c.start(follower)
	c.open(follower, 1, nil)
	var commits []Index
	r := c.group(follower, 1)
	r.machine = commitList{follower.kvs[1], &commits}
	c.tick(10)
	if len(commits) == 0 || commits[0] != missed || follower.kvs[1].lastI != missed {
		t.Fatalf("the follower applied %d and was told %v; it missed %d", follower.kvs[1].lastI, commits, missed)
	}
	commits = nil
	lead.kvs[1].must(put("live", "body"))
	c.settle()
	if live := lead.kvs[1].lastI; len(commits) == 0 || commits[0] >= live {
		t.Errorf("entry %d came with the commit indexes %v", live, commits)
	}
}
