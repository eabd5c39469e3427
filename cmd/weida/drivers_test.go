package main

import (
	"os"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kfake"
)

// cmdKafka starts a fake Kafka broker with the topic t and a user, and replaces $KAFKA in a file by its address.
func cmdKafka(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: kafka USER PASSWORD FILE")
	}
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"), kfake.EnableSASL(),
		kfake.Superuser("PLAIN", args[0], args[1]))
	ts.Check(err)
	ts.Defer(c.Close)
	ts.Setenv("KAFKA", c.ListenAddrs()[0])
	ts.Check(os.WriteFile(ts.MkAbs(args[2]), []byte(os.Expand(ts.ReadFile(args[2]), ts.Getenv)), 0o600))
}
