//go:build system

package clients

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

type language struct {
	name, program, suffix string // name is that of its folder in examples
	heading, fence        string
}

var languages = []language{
	{"python", "python3", ".py", "Python client", "python"},
	{"node", "node", ".mjs", "JavaScript client", "js"},
}

// blocks returns the fenced blocks of a kind in the language's section of the reference.
func (l language) blocks(t *testing.T, kind string) (list []string) {
	_, section, _ := strings.Cut(read(t, "../docs/reference/clients.md"), "\n## "+l.heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile("(?ms)^```"+kind+"\n(.*?)^```").FindAllStringSubmatch(section, -1) {
		list = append(list, m[1])
	}
	if len(list) < 2 {
		t.Fatalf("the section %q has %d blocks of %s", l.heading, len(list), kind)
	}
	return list
}

// example returns the text of an example.
func (l language) example(t *testing.T, name string) string {
	return read(t, "../examples", l.name, name+l.suffix)
}

// place is a directory in which programs find the package.
type place struct {
	language
	dir string
	env []string
}

// run runs a program, which has to print text. A worker gets SIGTERM then. The program has to exit with status 0.
func (p place) run(t *testing.T, source, text string, args ...string) {
	t.Helper()
	file := filepath.Join(p.dir, "program"+p.suffix)
	write(t, file, source)
	process := &testbed.Process{
		Args: append([]string{"env", p.program, file}, args...), WorkDir: p.dir, ReadyText: text,
		Env: append([]string{"PYTHONUNBUFFERED=1"}, p.env...), Log: filepath.Join(t.TempDir(), "log"),
	}
	err := process.Start()
	if err == nil && strings.Contains(source, ".work(") && !strings.Contains(source, "stop=") {
		err = process.StopBy(syscall.SIGTERM)
	}
	if err != nil && process.Alive() {
		must(t, process.Kill())
	}
	await(t, func() error {
		if process.Alive() {
			return fmt.Errorf("the program has not exited:\n%s", source)
		}
		return nil
	})
	if err != nil || process.ExitStatus() != 0 {
		t.Fatalf("%v\n%s\n%s", err, source, process.Output(3000))
	}
}

func (p place) runExamples(t *testing.T, target string) {
	t.Helper()
	p.run(t, p.example(t, "publish"), "published: stored:flushed", target)
	p.run(t, p.example(t, "worker"), `received: {"order":17}`, target)
}

// inCheckout returns a place that has the context folder, and the package of the checkout.
func (c *cluster) inCheckout(t *testing.T, l language) place {
	p := place{l, t.TempDir(), driver.PythonEnv(t)}
	must(t, os.Symlink(c.folder, filepath.Join(p.dir, "shop")))
	must(t, os.Mkdir(filepath.Join(p.dir, "node_modules"), 0o700))
	must(t, os.Symlink(filepath.Join(driver.Dir(t), "js"), filepath.Join(p.dir, "node_modules", "weida")))
	return p
}

// startDev starts `weida dev` with one node, and returns the URL that it prints.
func startDev(t *testing.T) string {
	bin, err := build()
	must(t, err)
	dir := t.TempDir()
	dev := &testbed.Process{
		Args: []string{bin, "dev", "--nodes", "1"}, WorkDir: dir, ReadyText: "Ctrl-C stops", Log: filepath.Join(dir, "log"),
	}
	must(t, dev.Launch())
	t.Cleanup(func() { must(t, dev.Stop()) })
	must(t, dev.Ready())
	return regexp.MustCompile(`http://[\w.]+:\d+`).FindString(dev.Stdout())
}

func TestPrograms(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 1)
			c.create(t, "orders", control.QueueSpec{History: control.HistoryLimits{Bytes: 1 << 20}})
			c.create(t, l.name, control.QueueSpec{})
			c.create(t, "billing", control.QueueSpec{})
			c.createTopic(t, "events", control.Binding{Queue: "billing", Key: "order.*.paid"})
			p := c.inCheckout(t, l)
			prints := []string{"0 stored:flushed ", "billing 0 stored:flushed", "order 17 attempt 1", "offset 2 at 2", "{'id': "}
			for i, source := range l.blocks(t, l.fence) {
				p.run(t, source, prints[i])
			}
			p.runExamples(t, startDev(t))
			c.create(t, "clicks", control.QueueSpec{Stream: true})
			p.run(t, strings.Replace(l.example(t, "publish"), "demo", "clicks", 1), "published: ", c.folder)
			p.run(t, l.example(t, "reader"), `read 0: {"order":17}`, c.folder)
			if l.name == "python" {
				run(t, p.dir, p.env, "python3", "-m", "unittest", "discover", filepath.Join(driver.Dir(t), "python", "tests"))
			} else {
				run(t, p.dir, p.env, "node", filepath.Join(driver.Dir(t), "js", "test", "javascript.test.js"))
			}
		})
	}
}

func TestExamplesAreShortAndInTheManual(t *testing.T) {
	tier.System(t)
	page := read(t, "../docs/write-a-program.md")
	for _, l := range languages {
		for _, name := range []string{"publish", "worker", "reader"} {
			source := l.example(t, name)
			if n := strings.Count(source, "\n"); n >= 10 {
				t.Errorf("%s%s has %d lines, want under 10", name, l.suffix, n)
			}
			if !strings.Contains(page, "```"+l.fence+" "+name+l.suffix+"\n"+source+"```\n") {
				t.Errorf("the manual does not show %s%s as it is", name, l.suffix)
			}
		}
	}
}

// npm reads the root's package.json when it installs from a git URL.
func TestRootManifestRepeatsThePackage(t *testing.T) {
	tier.System(t)
	var root, own map[string]any
	must(t, json.Unmarshal([]byte(strings.ReplaceAll(read(t, "../package.json"), "clients/js/", "")), &root))
	must(t, json.Unmarshal([]byte(read(t, "js/package.json")), &own))
	delete(root, "//")
	if delete(own, "devDependencies"); !reflect.DeepEqual(root, own) {
		t.Errorf("the root has %v, and the package %v", root, own)
	}
}

// TestInstall runs each installation of the manual in a copy of the repository, deletes the copy, and then uses the
// package and its types. It downloads the packages' dependencies.
func TestInstall(t *testing.T) {
	tier.Long(t)
	server := t.TempDir()
	repository, root := filepath.Join(server, "weida.git"), filepath.Dir(driver.Dir(t))
	write(t, filepath.Join(server, "config"), "[user]\nname = test\nemail = test@example.com\n[safe]\ndirectory = *\n"+
		"[protocol]\nallow = never\n[protocol \"file\"]\nallow = always\n"+
		"[url \"file://"+server+"/\"]\ninsteadOf = https://git.example.com/team/\n")
	git := []string{"GIT_CONFIG_GLOBAL=" + filepath.Join(server, "config"), "GIT_CONFIG_NOSYSTEM=1"}
	run(t, root, git, "git", "init", "--bare", "--initial-branch=main", repository)
	run(t, root, git, "git", "--git-dir", repository, "--work-tree", root, "add", "--all")
	run(t, root, git, "git", "--git-dir", repository, "--work-tree", root, "commit", "--message", "all: add the tree")
	c := startCluster(t, 1)
	c.create(t, "demo", control.QueueSpec{})
	for _, l := range languages {
		for i, commands := range l.blocks(t, "sh") {
			t.Run(fmt.Sprint(l.name, i+1), func(t *testing.T) {
				p := place{l, t.TempDir(), git}
				if l.name == "python" {
					run(t, p.dir, nil, "python3", "-m", "venv", "venv")
					p.env = append(p.env, "PATH="+filepath.Join(p.dir, "venv", "bin")+":"+os.Getenv("PATH"))
				}
				write(t, filepath.Join(p.dir, "package.json"), `{"name": "shop"}`)
				run(t, p.dir, git, "sh", "-ec", "git -C "+repository+" archive main clients | tar -x")
				run(t, p.dir, p.env, "sh", "-ec", commands)
				must(t, os.RemoveAll(filepath.Join(p.dir, "clients")))
				p.runExamples(t, c.folder)
				p.checkTypes(t)
			})
		}
	}
}

// checkTypes checks the manual's programs against the installed package's types.
func (p place) checkTypes(t *testing.T) {
	checker, suffix := []string{"mypy", "--strict", "--python-executable", "venv/bin/python"}, ".py"
	if p.name == "node" {
		checker, suffix = []string{"tsc", "--strict", "--noEmit", "--module", "nodenext", "--target", "es2022"}, ".mts"
	}
	for i, source := range p.blocks(t, p.fence) {
		checker = append(checker, fmt.Sprint("typed", i, suffix))
		write(t, filepath.Join(p.dir, checker[len(checker)-1]), source)
	}
	run(t, p.dir, nil, checker...)
}
