package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/endpoint/peer"
	"weida/broker/wire"
	"weida/raftstore"
)

func codeOfForward(err error) wire.Code {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code
	}
	return 0
}

// The leader takes a second for each call, and refuses each command with the command's text.
func TestWaitingCommandsShareACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &commandBatcher{call: func(_ context.Context, _ raftstore.NodeID, request []byte) ([]byte, error) {
			var commands [][]byte
			if err := json.Unmarshal(request[1:], &commands); err != nil || len(commands) > batchCommandsMax ||
				slices.ContainsFunc(commands, func(c []byte) bool { return string(c) == "withdrawn" }) {
				t.Errorf("the call has %q, %v", commands, err)
			}
			var replies []commandReply
			for _, c := range commands {
				replies = append(replies, commandReply{Code: wire.Conflict, Detail: string(c)})
			}
			time.Sleep(time.Second)
			return json.Marshal(replies)
		}}
		giveUp := func(command string, want wire.Code) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			if _, err := b.forward(ctx, 1, []byte(command)); codeOfForward(err) != want {
				t.Errorf("%s: %v", command, err)
			}
		}
		giveUp("sent", wire.MutationIndeterminate)
		for i := range 3 * batchCommandsMax {
			go func() {
				began := time.Now()
				_, err := b.forward(t.Context(), 1, fmt.Append(nil, i))
				if e, _ := errors.AsType[*wire.Error](err); e.Detail != fmt.Sprint(i) || time.Since(began) > 2*time.Second {
					t.Errorf("command %d has the answer %v after %v", i, err, time.Since(began))
				}
			}()
			synctest.Wait()
		}
		giveUp("withdrawn", wire.NotCommitted)
		time.Sleep(time.Minute)
	})
}

func TestFailedBatchSaysWhetherItMayBeCommitted(t *testing.T) {
	forward := func(reply string, failure error) error {
		call := func(context.Context, raftstore.NodeID, []byte) ([]byte, error) { return []byte(reply), failure }
		_, err := (&commandBatcher{call: call}).forward(t.Context(), 1, nil)
		return err
	}
	for _, err := range []error{forward("", &peer.DownError{}), forward(`[{"notLeading":true}]`, nil)} {
		if !errors.Is(err, registry.ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
	}
	for _, err := range []error{forward("", context.DeadlineExceeded), forward("[]", nil), forward("[{", nil)} {
		if codeOfForward(err) != wire.MutationIndeterminate {
			t.Errorf("got %v, want an indeterminate outcome", err)
		}
	}
}
