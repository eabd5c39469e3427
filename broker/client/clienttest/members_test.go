//go:build full

package clienttest_test

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

var (
	memberA = client.Member{Key: endpoint.Fingerprint{1}, Address: "a:1"}
	memberB = client.Member{Key: endpoint.Fingerprint{2}, Address: "b:1"}
	memberC = client.Member{Key: endpoint.Fingerprint{3}, Address: "c:1"}
)

func hasMembers(t *testing.T, what string, m *client.Members, want ...client.Member) {
	t.Helper()
	if got := m.List(); !slices.Equal(got, want) {
		t.Errorf("%s: the members are %v, want %v", what, got, want)
	}
}

func TestMembersFollowTheNewestList(t *testing.T) {
	t.Parallel()
	m := new(client.Members)
	m.Learn(5, []client.Member{memberA, memberB})
	m.Learn(9, nil)
	hasMembers(t, "an empty list", m, memberA, memberB)
	m.Learn(4, []client.Member{memberC})
	hasMembers(t, "an older list", m, memberA, memberB, memberC)
	m.Learn(6, []client.Member{memberB})
	hasMembers(t, "a newer list", m, memberB)
	if _, trusted := m.Trust(nil).Role(memberA.Key); trusted {
		t.Error("a removed member is still trusted")
	}
	for i := range 1000 {
		m.Learn(0, []client.Member{{Key: endpoint.Fingerprint{byte(i), byte(i >> 8), 1}}})
	}
	if n := len(m.List()); n != 2*wire.MembersMax {
		t.Errorf("%d members are kept", n)
	}
}

// contextOfA writes a context file that names only memberA.
func contextOfA(t *testing.T) (client.ContextFile, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "context.yaml")
	file := client.ContextFile{Addresses: []string{memberA.Address}, Nodes: []string{memberA.Key.String()}}
	must(t, file.Write(path))
	return file, path
}

func TestMembersAreStoredBesideTheContext(t *testing.T) {
	t.Parallel()
	file, path := contextOfA(t)
	file.Members(path).Learn(1, []client.Member{memberA})
	if _, err := os.Stat(path + ".members"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a list without news was stored: %v", err)
	}
	var writers sync.WaitGroup
	for range 8 {
		writers.Go(func() { file.Members(path).Learn(2, []client.Member{memberB, memberC}) })
	}
	writers.Wait()
	m := file.Members(path)
	hasMembers(t, "the next process", m, memberB, memberC)
	if got := m.Addresses([]string{"a:1", "proxy:1"}); !slices.Equal(got, []string{"proxy:1", "b:1", "c:1", "a:1"}) {
		t.Errorf("the addresses are %q", got)
	}
	if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) != 2 {
		t.Errorf("the directory has %v, %v", files, err)
	}
	file.Nodes = []string{endpoint.Fingerprint{9}.String()}
	hasMembers(t, "the context of another cluster", file.Members(path))
}

func TestStoredMembersFormat(t *testing.T) {
	t.Parallel()
	file, path := contextOfA(t)
	text := `{"nodes":["` + memberA.Key.String() + `"],"version":7,"members":[{"fingerprint":"` + memberB.Key.String() +
		`","address":"b:1"}]}`
	must(t, os.WriteFile(path+".members", []byte(text), 0o600))
	m := file.Members(path)
	m.Learn(6, []client.Member{memberC})
	hasMembers(t, "after an older list", m, memberB, memberC)
}

func TestUnusableMembersFileIsIgnored(t *testing.T) {
	t.Parallel()
	changes := map[string]func(string) error{
		"cut short":       func(p string) error { return os.Truncate(p, 40) },
		"writable by all": func(p string) error { return os.Chmod(p, 0o666) },
		"a directory":     func(p string) error { return errors.Join(os.Remove(p), os.Mkdir(p, 0o700)) },
	}
	if os.Geteuid() == 0 {
		changes["of another user"] = func(p string) error { return os.Chown(p, 65534, 65534) }
	}
	for name, change := range changes {
		file, path := contextOfA(t)
		file.Members(path).Learn(1, []client.Member{memberB})
		must(t, change(path+".members"))
		m := file.Members(path)
		hasMembers(t, name, m)
		m.Learn(2, []client.Member{memberC})
		hasMembers(t, name, m, memberC)
		if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) != 2 {
			t.Errorf("%s: the directory has %v, %v", name, files, err)
		}
	}
}

// An older node refuses OPEN_MEMBERS. Its redirect teaches the client the leader's key and address.
func TestMembersFromAnOlderNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 2)
		leader := h.nodes[1] // not among the trusted keys
		at := netip.MustParseAddrPort(leader.addr)
		for i, answer := range []wire.Frame{
			&wire.Redirect{Queue: "q", Term: 1, Node: leader.id.Fingerprint(), Host: virtual.Host(t), Port: uint64(at.Port())},
			&wire.Done{},
		} {
			h.nodes[i].answersWith(func(first wire.Frame) wire.Frame {
				if first.Type() == wire.TypeOpenMembers {
					return &wire.ErrorFrame{Code: wire.Malformed}
				}
				return answer
			})
		}
		h.dial.Members = new(client.Members)
		must(t, h.client().Unsubscribe(h.ctx, "q", "s"))
		hasMembers(t, "after the redirect", h.dial.Members, client.Member{Key: leader.id.Fingerprint(), Address: leader.addr})
	})
}
