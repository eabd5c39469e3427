//go:build system

package interop

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed"
)

const (
	wrongPassword                    = "wrong-Battery-2846"
	evidenceOverstated driver.Reason = "EvidenceOverstated"
)

// mistake is a flow that cannot work until it is corrected.
type mistake struct {
	*flow
	what    string
	reasons []driver.Reason // one of them is the cause
	correct func()
	missing bool // the destination does not exist yet
	refused bool // at apply
}

// withMistakes makes each common mistake in each direction. The connector must be refused or Degraded with the cause.
// Its retries must not grow the control log, the messages must pass after the correction, and no password may leak.
func withMistakes(t *testing.T, sys system) {
	r := newRig(t, 1)
	const n = 20
	list := append(r.mistakes(sys, source, n), r.mistakes(sys, sink, n)...)
	for _, m := range list {
		r.queueReady(m.spec.Queue)
		if !m.missing {
			m.createRemote()
		}
		if !m.missing || m.direction == sink {
			m.feed(numbered(0, n))
		}
	}
	// The pauses between attempts double, so everything from here to the corrections should be quick.
	for _, m := range list {
		a := r.put(m.manifest())
		if m.refused = a != nil; !m.refused {
			continue
		}
		namesField := strings.Contains(a.Message, "evidence") || strings.Contains(a.Message, "loss")
		if m.reasons[0] != evidenceOverstated || !namesField {
			t.Fatalf("%s with %s: refused with %v: %s", m.direction, m.what, a.Code, a.Message)
		}
		t.Logf("%s with %s: refused: %s", m.direction, m.what, a.Message)
	}
	running := slices.DeleteFunc(slices.Clone(list), func(m *mistake) bool { return m.refused })
	for _, m := range running {
		a := m.degraded(m.reasons...).Activity
		t.Logf("%s with %s: %s: %s", m.direction, m.what, a.Reason, a.Message)
	}
	r.retriesLeaveControlLog(running)
	for _, m := range list {
		if moved := m.movedNow(); moved != 0 {
			t.Errorf("%s with %s has moved %d messages", m.direction, m.what, moved)
		}
	}
	answers := r.command("get", "connectors", "-o", "json") + r.command("describe", "connector", list[0].name)

	for _, m := range list {
		m.correct()
	}
	for _, m := range list {
		m.arrived(n)
	}
	r.keepsSecrets(answers + r.refusesPasswordInSpec(sys))
}

// mistakes applies a queue for each mistake of one direction. A source's missing destination gets n messages later.
func (r *rig) mistakes(sys system, d direction, n int) (list []*mistake) {
	add := func(what string, reasons ...driver.Reason) *mistake {
		m := &mistake{flow: r.newFlow(sys, d), what: what, reasons: reasons}
		right := m.spec
		right.Policy = maps.Clone(right.Policy)
		m.correct = func() { m.spec = right; m.apply() }
		r.applyQueue(m.spec.Queue, control.QueueSpec{})
		list = append(list, m)
		return m
	}

	m := add("a wrong password", driver.CredentialsWrong)
	file := "credentials/" + m.name
	m.spec.Policy["passwordFile"] = file
	r.writeCredential(file, wrongPassword)
	m.correct = func() { r.writeCredential(file, password) }

	missing := add("a missing destination", driver.NotFound, driver.Unroutable)
	missing.missing = true
	missing.correct = func() {
		missing.createRemote()
		if d == source {
			missing.feed(numbered(0, n))
		}
	}

	m = add("an unreachable server", driver.Unreachable)
	if !strings.Contains(m.spec.Address, sys.Addr()) {
		r.t.Fatalf("the address %s does not contain %s", m.spec.Address, sys.Addr())
	}
	m.spec.Address = strings.Replace(m.spec.Address, sys.Addr(), refusingAddr(r.t), 1)

	m = add("an omitted loss", evidenceOverstated)
	if d == source && m.spec.Loss == "none" {
		m.spec.Evidence = "stored:written" // which needs power-cut
	}
	m.spec.Loss = "none"

	if d == sink {
		add("overstated evidence", evidenceOverstated).spec.Evidence = "replicated:5:flushed"
	}
	return list
}

// refusingAddr returns a loopback address that refuses connections. The test holds the port, so no server can get it.
func refusingAddr(t *testing.T) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) }) // it never carried data
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound, err := syscall.Getsockname(fd)
	inet, ok := bound.(*syscall.SockaddrInet4)
	if !ok {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", inet.Port)
}

// retriesLeaveControlLog waits until every connector has failed twice more while the control log stayed the same. A
// late first report may spoil one such period, and reports of the retries would spoil all.
func (r *rig) retriesLeaveControlLog(list []*mistake) {
	r.t.Helper()
	attempts := make([]uint64, len(list))
	for _, m := range list {
		r.within(m.name+" is Degraded in the registry", func() error {
			s, err := m.state()
			if err == nil && s.Status.Phase != control.Degraded {
				err = fmt.Errorf("%+v", s)
			}
			return err
		})
	}
	var lengths []uint64
	for range 3 {
		before := r.controlLogLength()
		for i, m := range list {
			attempts[i] = m.degraded(m.reasons...).Activity.Attempts
		}
		for i, m := range list {
			r.within(m.name+" has tried twice more", func() error {
				s, err := m.state()
				if err == nil && s.Activity.Attempts < attempts[i]+2 {
					err = fmt.Errorf("%+v", s.Activity)
				}
				return err
			})
		}
		after := r.controlLogLength()
		if after == before {
			return
		}
		lengths = append(lengths, before, after)
	}
	r.t.Errorf("the control log grows while connectors retry: %v", lengths)
}

func (r *rig) controlLogLength() uint64 {
	r.t.Helper()
	s, err := r.Nodes[0].API.Cluster(r.ctx)
	r.must(err)
	return s.ResourceVersion
}

// refusesPasswordInSpec checks that a password in the address or the policy is refused, and returns the answers.
func (r *rig) refusesPasswordInSpec(sys system) (answers string) {
	r.t.Helper()
	inAddress, inPolicy := r.newFlow(sys, source), r.newFlow(sys, sink)
	inAddress.spec.Address = strings.Replace(inAddress.spec.Address, "://", "://"+user+":"+password+"@", 1)
	inPolicy.spec.Policy["password"] = password
	for _, f := range []*flow{inAddress, inPolicy} {
		body, err := json.Marshal(map[string]control.ConnectorSpec{"spec": f.spec})
		r.must(err)
		put := adminclient.Request{Method: http.MethodPut, Path: adminclient.Path(control.KindConnector, f.name), Body: body}
		var answer adminclient.Response // the whole body is searched
		err = testbed.Retry(r.ctx, func() (err error) {
			answer, err = r.Nodes[0].API.Do(r.ctx, put)
			return err
		})
		if answer.Status < http.StatusBadRequest {
			r.t.Errorf("a spec with a password was not refused: %+v: %v", f.spec, err)
		}
		answers += string(answer.Body)
	}
	return answers
}

// keepsSecrets looks for the passwords in answers, in a backup, and in the nodes' output and data directories.
func (r *rig) keepsSecrets(answers string) {
	r.t.Helper()
	search := func(where string, content []byte) {
		for _, secret := range []string{password, wrongPassword} {
			if bytes.Contains(content, []byte(secret)) {
				r.t.Errorf("%s contains the password %s", where, secret)
			}
		}
	}
	search("an answer", []byte(answers))
	for _, path := range []string{"/v1/connectors", "/v1/cluster", "/v1/status", "/metrics"} {
		a, err := r.Nodes[0].API.Do(r.ctx, adminclient.Request{Path: path})
		r.must(err)
		search("the answer to "+path, a.Body)
	}
	search("the output of backup", []byte(r.command("backup", "--out", filepath.Join(r.Dir, "backup"))))
	for _, x := range r.Nodes {
		r.must(x.Stop())
	}
	// A spec is stored as plain text. Finding one shows that the search would find a password.
	specs := make(map[string]bool)
	r.must(filepath.WalkDir(r.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || filepath.Base(filepath.Dir(path)) == "credentials" {
			return err
		}
		content, err := os.ReadFile(path)
		search(path, content)
		if bytes.Contains(content, []byte(passwordFile)) {
			top, _, _ := strings.Cut(strings.TrimPrefix(path, r.Dir+"/"), "/")
			specs[top] = true
		}
		return err
	}))
	if !specs["backup"] || !specs["n1"] {
		r.t.Errorf("the search finds specs in %v, and must find them in the backup and the data directory", specs)
	}
}
