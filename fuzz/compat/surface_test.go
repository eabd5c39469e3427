//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"weida/fuzz/testbed/tier"
)

const surfaceFile = "surface.txt"

// TestSurface fails when a command, flag, exit code, route, JSON key or metric of a release is gone.
func TestSurface(t *testing.T) {
	tier.System(t)
	t.Parallel()
	recorded := readFacts(t, surfaceFile, releases)
	delete(recorded, "flag weida create --replicas defaults to 1") // the changelog has the upgrade step
	for _, line := range missing(recorded, surface(t, currentBinary(t), latestRelease())) {
		t.Errorf("no longer true: %s", line)
	}
}

func generateSurface(t *testing.T, r *release) {
	writeFacts(t, r, surfaceFile, surface(t, r.binary(t), r))
}

// offlineCommands need no running node.
var offlineCommands = []session{
	{1, []string{
		"log stat n1 -o json", "log verify n1 -o json", "key show -o json", "key new keys/other -o json", "version -o json",
	}},
	{writtenVersion, []string{
		"init --out new a=127.0.0.1:7443 --loopback-admin -o json", "quorum recover --config n1.yaml --dry-run -o json",
	}},
	{routingVersion, []string{"init --out secure a=127.0.0.1:7443 --https-name mq.example.com -o json"}},
}

// surface describes what scripts see of a binary when they use the features of release r.
func surface(t *testing.T, bin string, r *release) facts {
	f := make(facts)
	c := startCluster(t, bin, r)
	listCommands(c, f, bin)
	listSessions(c, f, bin, r)
	listRoutes(c, f)
	listMetrics(c, f)
	c.stop(c.nodes...)
	listOutputs(c, f, bin, commandsOf(offlineCommands, r))
	return f
}

// startCluster starts three nodes of a binary, and waits until they have the features of release r.
func startCluster(t *testing.T, bin string, r *release) *cluster {
	t.Helper()
	c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 3)
	if r.has(writtenVersion) {
		c.serveEverything(r)
	}
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	if r.clusterVersion > 1 { // a release of version 1 reports no version
		c.awaitVersion(r.clusterVersion, c.nodes...)
	}
	return c
}

var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +\S`)
	flagLine    = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)( \S+)?  .*?(?: \(default (.+)\))?$`)
)

// listCommands reads commands and flags from the help texts.
func listCommands(c *cluster, f facts, bin string, command ...string) {
	name := strings.Join(append([]string{"weida"}, command...), " ")
	help := c.run(bin, append(slices.Clone(command), "--help")...)
	f.add("command %s", name)
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	for _, m := range flagLine.FindAllStringSubmatch(flags, -1) {
		short, long, value, byDefault := m[1], m[2], m[3], m[4]
		if value != "" {
			value = " VALUE"
		}
		f.add("flag %s %s%s", name, long, value)
		if short != "" {
			f.add("flag %s %s is %s", name, short, long)
		}
		if byDefault != "" {
			f.add("flag %s %s defaults to %s", name, long, byDefault)
		}
	}
	_, commands, _ := strings.Cut(help, "\nAvailable Commands:\n")
	commands, _, _ = strings.Cut(commands, "\n\n")
	for _, m := range commandLine.FindAllStringSubmatch(commands, -1) {
		listCommands(c, f, bin, append(slices.Clone(command), m[1])...)
	}
}

// schema is the part of a JSON schema that the admin API's description uses.
type schema struct {
	Ref                  string `json:"$ref"`
	Type                 json.RawMessage
	Enum                 []json.RawMessage
	AnyOf                []schema
	Items                *schema
	Properties           map[string]schema
	AdditionalProperties json.RawMessage
	ContentSchema        *schema
}

type content struct {
	Content map[string]struct{ Schema schema }
}

type openAPI struct {
	Paths map[string]map[string]struct {
		Parameters  []struct{ Name, In string }
		RequestBody content
		Responses   map[string]content
	}
	Components struct{ Schemas map[string]schema }
}

// listRoutes reads routes, parameters and JSON keys from the description that a node serves. The tests of
// broker/admin compare that description with the handlers.
func listRoutes(c *cluster, f facts) {
	text, err := c.nodes[0].get("/v1/openapi.yaml")
	must(c.t, err)
	var tree map[string]any // the types below have only JSON's tags
	must(c.t, yaml.Unmarshal(text, &tree))
	text, err = json.Marshal(tree)
	must(c.t, err)
	var api openAPI
	must(c.t, json.Unmarshal(text, &api))
	for path, methods := range api.Paths {
		for method, operation := range methods {
			route := fmt.Sprintf("route %s %s", path, strings.ToUpper(method))
			for _, p := range operation.Parameters {
				f.add("%s takes %s %s", route, p.In, p.Name)
			}
			for _, media := range operation.RequestBody.Content {
				api.listKeys(f, route+" reads ", media.Schema)
			}
			for status, response := range operation.Responses {
				for mediaType, media := range response.Content {
					f.add("%s answers %s %s", route, status, mediaType)
					if status == "default" {
						api.listKeys(f, "route error ", media.Schema)
					} else {
						api.listKeys(f, route+" writes ", media.Schema)
					}
				}
			}
		}
	}
}

// listKeys lists keys by their path, so that schemas may be renamed.
func (api *openAPI) listKeys(f facts, path string, s schema) {
	if data := s.Properties["data"].ContentSchema; data != nil { // a server-sent event
		s = *data
	}
	if name, ok := strings.CutPrefix(s.Ref, "#/components/schemas/"); ok {
		s = api.Components.Schemas[name]
	}
	for _, name := range regexp.MustCompile(`\w+`).FindAllString(string(s.Type), -1) {
		if name != "object" && name != "array" && name != "null" {
			f.add("%s %s", strings.TrimSpace(path), name)
		}
	}
	for _, value := range s.Enum {
		f.add("%s may be %s", path, value)
	}
	for _, choice := range s.AnyOf {
		api.listKeys(f, path, choice)
	}
	if s.Items != nil {
		api.listKeys(f, path+"[]", *s.Items)
	}
	for key, property := range s.Properties {
		api.listKeys(f, path+"."+key, property)
	}
	if values := (schema{}); json.Unmarshal(s.AdditionalProperties, &values) == nil { // else absent, or a boolean
		api.listKeys(f, path+".*", values)
	}
}

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (weida_\w+) (\w+)$`)
	metricSample = regexp.MustCompile(`(?m)^(weida_\w+)\{(.*)\} `)
	metricLabel  = regexp.MustCompile(`(\w+)="`)
)

// listMetrics scrapes every node and lists metric families with their types and label names.
func listMetrics(c *cluster, f facts) {
	for _, n := range c.nodes {
		text, err := n.get("/metrics?queues=1")
		must(c.t, err)
		for _, m := range metricType.FindAllSubmatch(text, -1) {
			f.add("metric %s is a %s", m[1], m[2])
		}
		for _, m := range metricSample.FindAllSubmatch(text, -1) {
			for _, label := range metricLabel.FindAllSubmatch(m[2], -1) {
				f.add("metric %s has label %s", m[1], label[1])
			}
		}
	}
}
