//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

const teamsFile = "teams.tar.zst"

// teamsContents records a fixture in which fillTeam has run for each of storedQueues. The fixture also has a
// backupFile of the same state.
type teamsContents struct {
	fixtureNodes
	Specs map[string]json.RawMessage // by admin path
}

// teamResources returns the manifests of a quota and of defaults for NAME-team*, and of an issuer. No server can have
// the issuer's port.
func teamResources(name string) string {
	return fmt.Sprintf(`{kind: Quota, metadata: {name: %[1]s}, spec: {match: %[1]s-team*, queues: 2, bytes: 1Gi}}
---
{kind: QueueDefaults, metadata: {name: %[1]s-team}, spec: {match: %[1]s-team*, stream: {history: {bytes: 77Mi}}}}
---
{kind: Issuer, metadata: {name: %[1]s}, spec: {url: "https://127.0.0.1:0/%[1]s", audience: weida,
  login: {clientId: weida}, rules: [{claims: {groups: platform}, client: %[1]s}]}}
`, name)
}

// teamCommands leave the client Q without a key. It has limits, two passwords and a token that expires. One queue
// counts against the quota.
var teamCommands = []string{
	"client add Q --publish Q-team* --password-file former.password --connections 9 --bytes-per-second 20Mi",
	"client password set Q -f latest.password --overlap",
	"client token add Q web --expires 2099-01-01",
	"apply -f team.yaml --wait",
	"create queue Q-team --wait",
}

func (c *cluster) writePasswords() {
	c.write("former.password", "the former password\n")
	c.write("latest.password", "the latest password\n")
}

func fillTeam(c *cluster, bin, name string) {
	c.writePasswords()
	c.write("team.yaml", teamResources(name))
	for _, command := range teamCommands {
		c.run(bin, strings.Fields(strings.ReplaceAll(command, "Q", name))...)
	}
}

// checkFilledTeam expects what fillTeam has left, and uses it.
func checkFilledTeam(c *cluster, bin, name string) {
	c.writePasswords()
	set := c.run(bin, "client", "password", "set", name, "-f", "latest.password", "--overlap", "-o", "json")
	if !strings.Contains(set, `"unchanged"`) {
		c.t.Errorf("%s has lost its password: %s", name, set)
	}

	c.run(bin, "create", "queue", name+"-team-events", "--stream", "--wait")
	var stream control.Queue
	must(c.t, json.Unmarshal([]byte(c.run(bin, "get", "queue", name+"-team-events", "-o", "json")), &stream))
	if stream.Spec.History.Bytes != 77<<20 {
		c.t.Errorf("the stream of %s lacks its default: %+v", name, stream.Spec)
	}

	third := c.try(bin, "create", "queue", name+"-team-third")
	if third.status != exitRefused || !strings.Contains(third.stderr, "E5018") {
		c.t.Errorf("a queue beyond the quota of %s ends with %+v", name, third)
	}
}

func generateTeams(t *testing.T, r *release) {
	packSizes(t, r, teamsFile, func(c *cluster, bin, dir string) {
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		c.awaitVersion(teamsVersion, c.nodes...)
		fillTeam(c, bin, "snapshot")
		if len(c.nodes) > 1 {
			c.joinAndRemove(bin) // the control group's snapshot has the first resources
		}
		fillTeam(c, bin, "log")
		var paths []string
		for _, name := range storedQueues {
			paths = append(paths, "/v1/clients/"+name, "/v1/quotas/"+name, "/v1/issuers/"+name,
				"/v1/queuedefaults/"+name+"-team")
		}
		want := teamsContents{c.fixtureNodes(), c.readSpecs(paths...)}
		must(t, os.Mkdir(filepath.Join(c.dir, "backup"), 0o700))
		c.run(bin, "backup", "--out", filepath.Join("backup", backupFile))
		c.kill(c.nodes...)
		saveFixture(c, dir, want, "backup")
	})
}

func checkTeamsContents(c *cluster, want *teamsContents) {
	c.checkSpecs(want.Specs)
	for _, name := range storedQueues {
		checkFilledTeam(c, currentBinary(c.t), name)
	}
}

// TestTeamsStoreOpens starts today's binary on data directories with quotas, issuers, passwords and limits of clients.
func TestTeamsStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, teamsVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(teamsFile), func(c *cluster, want *teamsContents) {
			c.start(currentBinary(c.t), c.nodes...)
			c.awaitHealthy()
			c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
			checkTeamsContents(c, want)
		})
	})
}

// TestTeamsBackupRestores restores the same contents from a backup file of format 6 or later.
func TestTeamsBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, teamsVersion, func(t *testing.T, r *release) {
		checkTeamsContents(restoreFixture[teamsContents](t, r.file(teamsFile), 6))
	})
}
