package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"weida/bench/internal/runner"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/testca"
	"weida/internal/lists"
	"weida/workload/load"
	"weida/workload/load/natsload"
)

// natsConfig is the configuration of one server. The limits are raised so that none of them throttles a workload.
const natsConfig = `server_name: %q
listen: %q
log_file: %q
max_payload: %d
max_pending: 1GB
jetstream {
  store_dir: %q
  max_buffered_msgs: 100000
  max_buffered_size: 1GB
  %s
}
cluster {
  name: bench
  listen: %q
  routes: [%s]
  %s
}
`

func (b Broker) withJetStream(ctx context.Context, r *runner.Run, site runner.Site, f func(Nodes) error) error {
	program, err := r.NATSServer(ctx)
	if err != nil {
		return err
	}
	ports, err := testbed.FreePorts(2 * runner.Nodes)
	if err != nil {
		return err
	}
	clients, peers := ports[:runner.Nodes], ports[runner.Nodes:]
	routes := strings.Join(lists.Map(peers, func(p testbed.Ports) string { return `"nats://` + p.TCP + `"` }), ", ")
	flush, tls := "sync_interval: always", ""
	if b.Unflushed {
		flush = ""
	}
	if b.PeerTLS {
		files, err := testca.WritePeerFiles(site.Dir)
		if err != nil {
			return err
		}
		tls = fmt.Sprintf("tls {ca_file: %q, cert_file: %q, key_file: %q}", files.Root, files.Cert, files.Key)
	}
	nodes := Nodes{site: site}
	for i := range runner.Nodes {
		name := fmt.Sprint("node", i+1)
		store := filepath.Join(site.Dir, name)
		config := fmt.Appendf(nil, natsConfig, name, clients[i].TCP, store+".log", load.BodyMax, site.Data(i, store), flush,
			peers[i].TCP, routes, tls)
		if err := os.WriteFile(store+".conf", config, 0o600); err != nil {
			return err
		}
		server := exec.Command(program, "--config", store+".conf")
		server.Stderr = os.Stderr
		kill, err := startChild(server)
		if err != nil {
			return err
		}
		defer kill()
		nodes.URLs = append(nodes.URLs, "nats://"+clients[i].TCP)
		nodes.pids = append(nodes.pids, server.Process.Pid)
	}
	err = awaitJetStream(ctx, nodes.URLs)
	if err == nil {
		err = f(nodes)
	}
	return runner.FailIf(err != nil, "%w%s", err, lastLogLines(site.Dir))
}

// startChild starts a process that does not outlive this one. kill ends it, and waits for that.
func startChild(cmd *exec.Cmd) (kill func(), _ error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	forget := runner.Children.Add(cmd.Process.Kill)
	return func() {
		forget()
		_ = cmd.Process.Kill() // fails only if the process has exited
		_ = cmd.Wait()         // reports the kill
	}, nil
}

// awaitJetStream waits until each server answers a request that needs the cluster's leader.
func awaitJetStream(ctx context.Context, urls []string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, url := range urls {
		err := natsload.Retry(ctx, 250*time.Millisecond, func(ctx context.Context) error {
			var d natsload.Driver
			if err := d.Connect(url); err != nil {
				return err
			}
			defer d.Close()
			_, err := d.API().AccountInfo(ctx)
			return err
		})
		if err != nil {
			return fmt.Errorf("wait for JetStream: %w", err)
		}
	}
	return nil
}

// lastLogLines returns the end of each server's log.
func lastLogLines(dir string) string {
	var all strings.Builder
	logs, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is valid
	for _, path := range logs {
		text, _ := os.ReadFile(path) // a log only adds to another error
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		for _, line := range lines[max(0, len(lines)-3):] {
			fmt.Fprintf(&all, "\n%s: %s", filepath.Base(path), line)
		}
	}
	return all.String()
}
