package dev

import (
	"slices"
	"strings"
	"testing"

	"weida/cmd/weida/internal/nodefile"
)

// Neither the context nor the printed commands name the admin port of a node that has none.
func TestDevNodeWithoutAdminPort(t *testing.T) {
	t.Parallel()
	nodes := []Node{
		{File: nodefile.File{Name: "n1", API: "127.0.0.1:1"}},
		{File: nodefile.File{Name: "n2", Admin: "127.0.0.1:2"}},
		{File: nodefile.File{Name: "n3", Admin: "127.0.0.1:3"}},
	}
	c := Context(nodes)
	if c.Admin != "http://127.0.0.1:2" || !slices.Equal(c.Admins, []string{"http://127.0.0.1:3"}) || len(c.Nodes) != 3 {
		t.Errorf("the context is %+v", c)
	}
	var out strings.Builder
	announceCluster(&Options{Stdout: &out, Dir: "d"}, "d/context.yaml", nodes)
	if !strings.Contains(out.String(), " http://127.0.0.1:2/ ") {
		t.Error(out.String())
	}
}

// A user who has turned off messages without a key gets no guest by an upgrade.
func TestAMQPIsAddedOnlyWithKeylessMessages(t *testing.T) {
	t.Parallel()
	for _, keyless := range []bool{false, true} {
		f := nodefile.File{AdminMessages: &keyless}
		if added, err := addAMQP(&f); err != nil || added != keyless || (f.AMQP != nil) != keyless {
			t.Errorf("with adminMessages %t: %+v, %v", keyless, f.AMQP, err)
		}
	}
}
