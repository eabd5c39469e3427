//go:build full

package compat

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// session is a list of command lines. surfaceFile quotes them, so a recorded line must not change.
type session struct {
	since int // the cluster version that a release needs for the commands
	lines []string
}

// commandsOf returns the command lines that release r can run.
func commandsOf(sessions []session, r *release) (lines []string) {
	for _, s := range sessions {
		if r.has(s.since) {
			lines = append(lines, s.lines...)
		}
	}
	return lines
}

// sessions are a user's commands in a healthy cluster of three nodes.
var sessions = []session{
	{1, []string{
		"create queue shop --replicas 3 --wait -o json",
		"status --wait healthy",
		"create queue shop -o json",
		"diff -f shop.yaml",
		"apply -f shop.yaml --wait -o json",
		"diff -f shop.yaml --context context.yaml",
		"pub shop hello --producer till --count 3 --want replicated:2:flushed -o json",
		"pub shop hello --producer till --seq 3 -o json",
		"pub shop --file large.bin --single -o json",
		"pub shop hello --want replicated:5 -o json",
		"pub absent hello -o json",
		"pub shop hello --no-such-flag",
		"peek shop -o json",
		"sub shop --subscription billing --count 2 -o json",
		"sub shop --count 2 --settle none --single -o json",
		"get queue shop -o json",
		"get queue absent -o json",
		"get nodes -o json",
		"describe queue shop",
		"status --wait healthy -o json",
		"check can-stop n1 -o json",
		"check leaderless -o json",
		"check under-replicated -o json",
		"quorum describe shop control -o json",
		"quorum transfer-leader control n2 --dry-run -o json",
		"node undrain n3 --dry-run -o json",
		"unsubscribe shop billing -o json",
		"retire shop till -o json",
		"purge shop --yes -o json",
		"create queue brief --wait",
		"delete queue brief --drain-deadline 0s --wait -o json",
		"explain E1003",
	}},
	{writtenVersion, []string{
		"create queue jobs-dead --replicas 3 --wait",
		"create queue jobs --replicas 3 --max-attempts 2 --backoff 1ms --max-backoff 1s --ack-timeout 1m --ttl 24h " +
			"--dead-letter-queue jobs-dead --wait -o json",
		"create queue quick --replicas 3 --durability written --single-active-consumer --wait -o json",
		"create queue lines --wait",
		"apply -f connector.yaml --wait -o json",
		"status --wait healthy --all",
		"pub quick hello --want replicated:2 -o json",
		"pub quick hello --want stored:flushed -o json",
		"pub jobs hello --producer till --header trace=4bf9 --ttl 1h -o json",
		"pub jobs later --producer till --delay 1h -o json",
		"pub jobs never --delay 2h --ttl 1h -o json",
		"peek jobs -o json",
		"sub jobs --subscription billing --count 1 --settle release --delay 1ms -o json",
		"sub jobs --subscription billing --count 1 --settle reject -o json",
		"sub jobs-dead --count 1 --settle release -o json",
		"redrive jobs-dead --dry-run -o json",
		"redrive jobs-dead --to quick --count 1 -o json",
		"get subscriptions jobs -o json",
		"get producers jobs -o json",
		"delete subscriptions jobs billing -o json",
		"delete producers jobs till -o json",
		"delete producers jobs absent",
		"client add web --publish jobs --consume jobs* -o json",
		"client add web --publish other",
		"client token add web first -o json",
		"client list -o json",
		"client token revoke web first -o json",
		"client rotate web -o json",
		"pub jobs hello --context web/context.yaml -o json",
		"pub quick hello --context web/context.yaml -o json",
		"client ca",
		"get connector writer -o json",
		"backup --out all.backup -o json",
		"restore all.backup --verify-only -o json",
		"restore large.bin --verify-only",
		"restore all.backup --dry-run",
		"backup --out quick.backup --queue quick",
		"delete queue quick --drain-deadline 0s --wait",
		"restore quick.backup -o json",
		"sub quick --count 2 -o json",
		"client revoke web -o json",
		"node add n4=127.0.0.1:7443 --out added --dry-run -o json",
		"node replace n3 --out replaced --dry-run",
		"quorum recover jobs --dry-run",
	}},
	{routingVersion, []string{
		"create exchange events --type topic --wait -o json",
		"create exchange copies --type fanout --wait",
		"create queue paid --replicas 3 --compression s2 --deduplication-keys 9 --deduplication-window 1h " +
			"--dead-letter-exchange copies --dead-letter-routing-key dead --expires 24h --wait -o json",
		"bind events paid --key order.*.paid -o json",
		"bind events paid --key order.*.paid --dry-run -o json",
		"bind events exchange/copies --key audit.# -o json",
		"bind absent paid -o json",
		"route events order.eu.paid -o json",
		"get exchange events -o json",
		"describe exchange events",
		"pub --exchange events hello --key order.eu.paid --idempotency-key k --priority 3 -o json",
		"pub paid hello --idempotency-key direct -o json",
		"pub paid hello --idempotency-key direct --count 1 -o json",
		"pub paid other --idempotency-key direct -o json",
		"pub --exchange events hello --key nowhere -o json",
		"pub --exchange events hello --key nowhere --allow-unroutable -o json",
		"peek paid -o json",
		"backup --out paid.backup --queue paid -o json",
		"restore paid.backup --verify-only -o json",
		"sub paid --count 2 -o json",
		"client add feed --publish-exchange events --consume-exchange events --admin-exchange copies -o json",
		"client add watcher --role viewer -o json",
		"get connections -o json",
		"get consumers -o json",
		"unbind events exchange/copies --key audit.# -o json",
		"delete exchange copies -o json",
	}},
	{groupsVersion, []string{
		"create exchange unmatched --type fanout --internal --wait -o json",
		"create exchange tenants --type headers --alternate-exchange unmatched --wait -o json",
		"create queue turns --replicas 3 --group-concurrency 1 --group-messages 2 --wait -o json",
		"create queue recent --replicas 3 --max-length 9 --max-length-bytes 1MiB --omit-delivery-count --wait -o json",
		"bind tenants turns --header tenant=a --header region= --match any -o json",
		"route tenants any --header tenant=a -o json",
		"pub turns first --group a --priority 200 -o json",
		"pub --exchange tenants second --header tenant=a --group a -o json",
		"pub turns third --group a -o json",
		"pub recent hello --group a -o json",
		"get message-groups turns -o json",
		"get message-groups turns a -o json",
		"peek turns -o json",
		"describe queue turns",
		"backup --out turns.backup --queue turns -o json",
		"restore turns.backup --verify-only -o json",
		"sub turns --count 2 -o json",
		"export --replicas 1 --tokens",
		"unbind tenants turns --header tenant=a --header region= --match any -o json",
		"cluster set --repair-after 1h -o json",
		"cluster get -o json",
		"rebalance --dry-run",
		"client revoke feed --dry-run -o json",
	}},
	{historyVersion, []string{
		"apply -f history.yaml --wait -o json",
		"create queue team-mail --replicas 3 --wait -o json",
		"get queuedefaults team -o json",
		"apply-defaults --dry-run",
		"pub team hello --header tenant=a --count 6 -o json",
		"read team --from 1 --count 2 -o json",
		"read team --from 1h --reader audit --count 2 -o json",
		"read team-mail -o json",
		"get readers team -o json",
		"replay team --from first --until 4 --to team-mail --dry-run -o json",
		"replay team --from first --until 4 --to team-mail -o json",
		"pause team-mail --for 1h -o json",
		"peek team-mail --contains hello --header tenant=a -o json",
		"remove team-mail --offset 0 --yes -o json",
		"move team-mail --offset 1 --to team-kept --yes -o json",
		"backup --out team.backup --queue team --queue team-mail -o json",
		"restore team.backup --verify-only -o json",
		"resume team-mail -o json",
		"close consumer team-mail absent --yes -o json",
		"purge team --history --before 3 --yes -o json",
		"read team --reader audit -o json",
		"delete reader team audit -o json",
	}},
	{teamsVersion, []string{
		"client add sales --publish sales-team* --password-file former.password --connections 9 -o json",
		"client add staff --role viewer --no-key -o json",
		"client password set sales -f latest.password --overlap -o json",
		"client password revoke sales --former -o json",
		"client token add sales web --expires 90d -o json",
		"client limit sales --messages-per-second 5000 -o json",
		"get limits -o json",
		"apply -f team.yaml --wait -o json",
		"get issuer sales -o json",
		"create quota single --match sales-team* --queues 1 --exchanges 1 --bindings 9 --bytes 1Gi -o json",
		"create queue sales-team --stream --replicas 3 --wait -o json",
		"create queue sales-team-second -o json",
		"get quota single -o json",
		"describe quota single",
		"close reader team absent -o json",
		"replay team --from first --to team-mail --skip-repeats --skip-expired --allow-drops -o json",
		"delete quota single -o json",
		"delete issuer sales -o json",
	}},
}

// listSessions uses a cluster with the command line bin, and over HTTP, as far as release r could. It lists exit codes,
// statuses and JSON keys.
func listSessions(c *cluster, f facts, bin string, r *release) {
	c.write("shop.yaml", "kind: Queue\nmetadata:\n  name: shop\nspec:\n  replicas: 3\n  limits:\n    bytes: 10MiB\n")
	c.write("large.bin", string(body("file", 1, 300_000)))
	c.write("connector.yaml", fileConnector("writer", "sink", "out.txt", "flushed", "duplicates"))
	c.write("history.yaml", historyResources("team", 3))
	c.write("team.yaml", teamResources("sales"))
	c.writePasswords()
	listOutputs(c, f, bin, commandsOf(sessions, r))
	if r.has(deliveryVersion) {
		listHTTPSession(c, f, bin, r)
	}
}

// isOfSessions reports whether a fact of surfaceFile comes from listSessions.
func isOfSessions(fact string) bool {
	quoted := func(line string) bool { return strings.HasPrefix(fact, "run "+line+":") }
	return subject(fact) == "http" || slices.ContainsFunc(commandsOf(sessions, latestRelease()), quoted)
}

func listOutputs(c *cluster, f facts, bin string, lines []string) {
	for _, line := range lines {
		listOutput(c, f, bin, line)
	}
}

// needConsent are the recorded lines that destroy or weaken something. They take the upgrade step of the changelog.
var needConsent = []string{
	"redrive jobs-dead --to quick --count 1 -o json", "delete queue quick --drain-deadline 0s --wait",
	"delete exchange copies -o json",
}

func listOutput(c *cluster, f facts, bin, line string) {
	r := c.try(bin, strings.Fields(line)...)
	if slices.Contains(needConsent, line) && strings.Contains(r.stdout+r.stderr, "E5019") {
		r = c.try(currentBinary(c.t), strings.Fields(line+" --yes")...)
	}
	f.add("run %s: exit %d", line, r.status)
	if r.status != 0 {
		c.t.Logf("weida %s: exit %d: %s", line, r.status, r.stderr)
	}
	if !strings.HasSuffix(line, "-o json") {
		return
	}
	for decoder := json.NewDecoder(strings.NewReader(r.stdout)); decoder.More(); {
		var document json.RawMessage
		must(c.t, decoder.Decode(&document))
		listJSON(c.t, f, "run "+line, document)
	}
}

var (
	// varying matches the keys that come and go with timing. The routes list them.
	varying = regexp.MustCompile(`^(\.resource|\.node)?\.(status\.|live|activity)|\.process\.runnable$`)
	// decisive matches the keys whose values programs branch on.
	decisive = regexp.MustCompile(`^(\.results\[\]|\.resources\[\])?\.(outcome|result|code)$`)
)

// listJSON lists the keys of what a command or request has answered.
func listJSON(t *testing.T, f facts, source string, document json.RawMessage) {
	walkJSON(t, "", document, func(path string, value json.RawMessage) {
		switch {
		case path == "" || varying.MatchString(path):
		case decisive.MatchString(path):
			f.add("%s: %s = %s", source, path, value)
		default:
			f.add("%s: key %s", source, path)
		}
	})
}
