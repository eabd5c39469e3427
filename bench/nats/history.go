package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weida/bench/internal/load"
)

// The drivers for `bench history`. Their number is that of the messages. Only the first one flushes.
const publishKind, readKind, replicaKind = "nats-publish", "nats-read", "nats-replica"

// history is a stream that keeps its messages, as a load.Stream.
type history struct {
	leader *conn
	stream jetstream.Stream
}

// Send implements load.Stream.
func (h history) Send(_ context.Context, body []byte, done func(error)) error {
	return h.leader.publish(&nats.Msg{Subject: streamName(0), Data: body}, done)
}

// Read implements load.Stream.
func (h history) Read(ctx context.Context, offset, count int) error {
	k, err := h.stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(offset) + 1,
	})
	if err != nil {
		return err
	}
	messages, err := k.Messages(jetstream.PullMaxMessages(4000))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for i := 0; i < count && err == nil; i++ {
		_, err = messages.Next()
	}
	return err
}

// probe creates and deletes a consumer on one of the servers.
func (h history) probe(ctx context.Context) error {
	k, err := h.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Replicas: 1, MemoryStorage: true})
	if err != nil {
		return err
	}
	return h.stream.DeleteConsumer(ctx, k.CachedInfo().Name)
}

// measureHistory prints the rates of a load.StreamCase, or the seconds of a new replica, as a JSON array.
func (d *driver) measureHistory(setup context.Context, kind string, messages int) error {
	c := load.StreamCase{Messages: messages, Reads: kind != publishKind}
	var h history
	err := retry(setup, 2*time.Second, func(ctx context.Context) error {
		s, err := d.api().CreateStream(ctx, jetstream.StreamConfig{
			Name: streamName(0), Storage: jetstream.FileStorage, Replicas: load.Nodes, MaxBytes: c.Limit(),
		})
		if err == nil {
			h.leader, err = d.connTo(s.CachedInfo().Cluster)
		}
		if err == nil {
			h.stream, err = h.leader.js.Stream(ctx, streamName(0))
		}
		// A new cluster may leave the request for a consumer unanswered, which would count against the first reader.
		for i := 0; i < load.StreamReaders && err == nil && kind == readKind; i++ {
			err = h.probe(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Hour)
	defer cancel()
	figures := make([]float64, 1)
	if kind != replicaKind {
		figures, err = c.Rates(ctx, h)
	} else if err = load.Fill(ctx, h, messages); err == nil {
		figures[0], err = d.timeNewReplica(ctx, h, messages)
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(figures)
}

// timeNewReplica kills a follower and removes its files. It returns the seconds from its start until it has all
// messages. It asks that server, because the leader may count it as current before it has copied them.
func (d *driver) timeNewReplica(ctx context.Context, h history, messages int) (float64, error) {
	i := (slices.Index(d.conns, h.leader) + 1) % load.Nodes
	d.nodes[i : i+1].kill()
	s := &d.nodes[i]
	monitor, err := freeAddresses(1)
	if err == nil {
		err = os.RemoveAll(strings.TrimSuffix(s.log, ".log"))
	}
	if err != nil {
		return 0, err
	}
	_, port, _ := strings.Cut(monitor[0], ":")
	again := exec.Command(s.cmd.Path, append(s.cmd.Args[1:], "--http_port", port)...)
	again.Stderr, again.SysProcAttr = s.cmd.Stderr, s.cmd.SysProcAttr
	began := time.Now()
	if err := again.Start(); err != nil {
		return 0, err
	}
	s.cmd = again
	err = load.Await(ctx, func() error {
		response, err := http.Get("http://" + monitor[0] + "/jsz")
		if err != nil {
			return err
		}
		var stored struct{ Messages int }
		if err = json.NewDecoder(response.Body).Decode(&stored); err == nil && stored.Messages < messages {
			err = fmt.Errorf("the new replica has %d of %d messages", stored.Messages, messages)
		}
		return errors.Join(err, response.Body.Close())
	})
	return time.Since(began).Seconds(), err
}
