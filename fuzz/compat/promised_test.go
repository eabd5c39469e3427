package compat

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// userPackages are the packages for users of docs/reference/go-client.md.
var userPackages = []string{
	"weida/broker", "weida/broker/brokertest", "weida/broker/client", "weida/broker/connector/driver",
	"weida/wal/simplelog",
}

func isForUsers(name string) bool {
	pkg, _, _ := strings.Cut(name, ".")
	return slices.Contains(userPackages, pkg)
}

// shownNames returns the qualified names, such as wire.Stored, in the pages for users and in the examples.
func shownNames(t *testing.T) facts {
	qualified, root, names := regexp.MustCompile(`\b[a-z]+\.[A-Z]\w*`), os.DirFS(moduleRoot), facts{}
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/[^i]*/*.md", "examples/*/*.go"} {
		files, err := fs.Glob(root, pattern)
		must(t, err)
		for _, file := range files {
			text, err := fs.ReadFile(root, file)
			must(t, err)
			for _, name := range qualified.FindAllString(string(text), -1) {
				names[name] = true
			}
		}
	}
	return names
}

// promised returns the facts about the packages for users, about the shown names, and about all types that those reach.
func promised(released, shown facts) facts {
	declaration := regexp.MustCompile(`weida/[\w/]+\.\w+|^unexported`)
	byDeclaration := make(map[string][]string)
	var pending []string
	for fact := range released {
		name := declaration.FindString(fact)
		byDeclaration[name] = append(byDeclaration[name], fact)
		if isForUsers(name) || shown[path.Base(name)] {
			pending = append(pending, name)
		}
	}
	kept := facts{}
	for i := 0; i < len(pending); i++ {
		for _, fact := range byDeclaration[pending[i]] {
			kept[fact] = true
			pending = append(pending, declaration.FindAllString(fact, -1)...)
		}
		delete(byDeclaration, pending[i])
	}
	return kept
}

func TestPromisedNames(t *testing.T) {
	want := []string{
		"weida/broker/client.Dial func(weida/broker/wire.Want)",
		"weida/broker/wire.Level type",
		"weida/broker/wire.Stored func()",
		"weida/broker/wire.Want.Level field weida/broker/wire.Level",
	}
	released := facts{"weida/broker/wire.Frame type": true, "weida/broker/queue.New func(weida/broker/wire.Want)": true}
	for _, fact := range want {
		released[fact] = true
	}
	if got := slices.Sorted(maps.Keys(promised(released, facts{"wire.Stored": true}))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
