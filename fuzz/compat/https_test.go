package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/endpoint"
	"weida/internal/testbed"
	"weida/internal/testbed/tier"
)

// A cluster from the release's init gets the https port node by node. Its clients work throughout, and the release
// reads the folder of a new one.
func TestHTTPSAcrossUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	released, current, dir := lastBefore(routingVersion).binary(t), currentBinary(t), t.TempDir()
	try := func(binary, command string) (string, error) {
		out, err := runTool(dir, "env", slices.Concat([]string{"WEIDA_CONTEXT=c/admin/context.yaml", binary},
			strings.Fields(command))...)
		return string(out), err
	}
	run := func(binary, command string) {
		t.Helper()
		_, err := try(binary, command)
		must(t, err)
	}
	until := func(step func() error) {
		t.Helper()
		for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			err := step()
			if err == nil {
				return
			}
			if time.Since(start) > 2*time.Minute {
				t.Fatal(err)
			}
		}
	}
	ports, err := endpoint.FreePorts(3)
	must(t, err)
	run(released, fmt.Sprintf("init --out c n1=127.0.0.1:%d n2=127.0.0.1:%d n3=127.0.0.1:%d",
		ports[0], ports[1], ports[2]))
	var nodes []*testbed.Process
	for _, name := range []string{"n1", "n2", "n3"} {
		p := &testbed.Process{
			Args: []string{released, "serve", "--config", "c/" + name + "/node.yaml"}, WorkDir: dir,
			Env: []string{"STATE_DIRECTORY="}, ReadyText: "is ready at", Log: filepath.Join(dir, name+".log"),
		}
		must(t, p.Start())
		t.Cleanup(func() { _ = p.Kill() }) // the test is over
		nodes = append(nodes, p)
	}
	run(released, "status --wait healthy --timeout 2m")
	until(func() error { // the cluster version may not have risen yet
		_, err := try(released, "client add old --publish orders")
		return err
	})
	run(current, "tls init --out c")

	var want []string
	for i, p := range nodes {
		must(t, p.Stop())
		p.Args[0] = current
		must(t, p.Start())
		run(current, "status --wait healthy --timeout 2m")
		want = append(want, fmt.Sprint("https://127.0.0.1:", ports[i]+1000))
		until(func() error {
			if _, err := try(current, "client https old"); err != nil {
				return err
			}
			var folder struct{ URLs []string }
			b, err := os.ReadFile(filepath.Join(dir, "old/https.json"))
			must(t, err)
			if must(t, json.Unmarshal(b, &folder)); !slices.Equal(folder.URLs, want) {
				return fmt.Errorf("the client has the URLs %v, want %v", folder.URLs, want)
			}
			return nil
		})
		run(released, "get queues --context old/context.yaml")
	}
	run(current, "client add new --publish orders")
	run(released, "get queues --context new/context.yaml")
	run(released, "client ca")
}
