//go:build system

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/fuzz/testbed/rabbitmq"
)

// The administrator of the test server, and the largest body that the server takes.
const (
	rabbitUser     = user
	rabbitPassword = password
	rabbitBodyMax  = 512 << 10
)

// rabbitServer is one RabbitMQ node with the management API.
type rabbitServer struct{ *rabbitmq.Node }

// sharedRabbit is the server of this test binary. The test that holds the lock uses it.
var sharedRabbit struct {
	sync.Mutex
	server *rabbitServer
	end    func() error
}

// useRabbitMQ returns the running server, which the test has for itself until it ends. Call it once per test, after
// t.Parallel.
func useRabbitMQ(t testing.TB) *rabbitServer {
	t.Helper()
	sharedRabbit.Lock()
	t.Cleanup(sharedRabbit.Unlock)
	if sharedRabbit.server == nil {
		nodes, end, err := startRabbitMQ(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		sharedRabbit.server, sharedRabbit.end = nodes[0], end
	}
	if err := sharedRabbit.server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("RabbitMQ's warnings and errors since its last start:\n%s", sharedRabbit.server.problems())
		}
	})
	return sharedRabbit.server
}

// stopRabbitMQ ends the shared server, if there is one, and removes its data. TestMain calls it.
func stopRabbitMQ() error {
	if sharedRabbit.server == nil {
		return nil
	}
	sharedRabbit.server = nil
	return sharedRabbit.end()
}

// startRabbitMQ starts a cluster. end kills it and removes its data.
func startRabbitMQ(ctx context.Context, size int) (nodes []*rabbitServer, end func() error, err error) {
	installation, err := rabbitmq.Find()
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp("", "weida-rabbitmq-")
	if err != nil {
		return nil, nil, err
	}
	c, err := installation.New(rabbitmq.Options{
		Dir: dir, Nodes: size, User: rabbitUser, Password: rabbitPassword, Management: true,
		Config: fmt.Sprintf("max_message_size = %d\ncluster_name = test\ncollect_statistics_interval = 1000", rabbitBodyMax),
	})
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	end = func() error { return errors.Join(c.End(), os.RemoveAll(dir)) }
	if err := c.Start(ctx); err != nil {
		return nil, nil, errors.Join(err, end())
	}
	for _, x := range c.Nodes {
		nodes = append(nodes, &rabbitServer{x})
	}
	return nodes, end, nil
}

// problems returns the last warnings and errors since the node's last start.
func (s *rabbitServer) problems() string {
	lines := regexp.MustCompile(`\[(warning|error)\] .{0,200}`).FindAllString(s.Stdout(), -1)
	return strings.Join(lines[max(0, len(lines)-40):], "\n")
}

// API calls the management API as the administrator. path follows /api/.
func (s *rabbitServer) API(method, path, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, s.ManagementURL+"/api/"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Close = true
	req.SetBasicAuth(rabbitUser, rabbitPassword)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	return answer, errors.Join(err, resp.Body.Close())
}

// Declare creates a durable queue of the type classic, quorum or stream.
func (s *rabbitServer) Declare(name, queueType string) error {
	_, err := s.API(http.MethodPut, "queues/%2F/"+name,
		fmt.Sprintf(`{"durable":true,"arguments":{"x-queue-type":%q}}`, queueType))
	if err != nil || queueType != "quorum" {
		return err
	}
	return s.awaitSaved(name)
}

// awaitSaved waits until the node has saved its member of a new quorum queue, which takes about a second. If the node
// is killed before that, the queue loses its confirmed messages and never elects a leader again.
func (s *rabbitServer) awaitSaved(queue string) error {
	for deadline := time.Now().Add(hang); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		files, err := filepath.Glob(filepath.Join(s.Dir, "data", "*", "quorum", "*", "names.dets"))
		if err != nil {
			return err
		}
		for _, file := range files {
			if names, err := os.ReadFile(file); err != nil || bytes.Contains(names, []byte("%2F_"+queue)) {
				return err
			}
		}
	}
	return fmt.Errorf("RabbitMQ did not save the quorum queue %s", queue)
}
