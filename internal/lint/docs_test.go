package lint_test

import (
	"go/ast"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// page is one Markdown file.
type page struct {
	name string
	text string
}

func pages(t *testing.T) []page {
	t.Helper()
	names, err := filesWithSuffix(".md")
	if err != nil {
		t.Fatal(err)
	}
	var list []page
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, page{name, string(text)})
	}
	return list
}

var (
	fence       = regexp.MustCompile("(?ms)^```([a-z]*)([^\n]*)\n(.*?)^```")
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^\w -]`)
	pagePath    = regexp.MustCompile(`\bdocs/[\w/-]+\.md`)
	goRun       = regexp.MustCompile(`go (?:run|test|build|vet) (?:-tags \S+ |-\S+ )*(\./[\w/.-]+)`)
	ciRun       = regexp.MustCompile(`\.ci/run +(?:long +)?([a-z/]+)`)
	ciStep      = regexp.MustCompile(`(?m)^step_([a-z]+)\(\)`)
	testName    = regexp.MustCompile(`-run '?\^?(\w+)\$?'?`)
)

// anchors returns the names under which a link can reach the headings of a page.
func (p page) anchors() (list []string) {
	for _, m := range heading.FindAllStringSubmatch(fence.ReplaceAllString(p.text, ""), -1) {
		list = append(list, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return list
}

// TestDocLinks checks that the file and the heading of every relative link exist, and that a link leads to every page.
func TestDocLinks(t *testing.T) {
	all := pages(t)
	anchors := make(map[string][]string)
	for _, p := range all {
		anchors[p.name] = p.anchors()
	}
	linked := map[string]bool{"README.md": true}
	for _, p := range all {
		for _, m := range link.FindAllStringSubmatch(fence.ReplaceAllString(p.text, ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			target := p.name
			if file != "" {
				target = path.Join(path.Dir(p.name), file)
				linked[target] = true
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link to %s: %v", p.name, m[1], err)
			} else if anchor != "" && !slices.Contains(anchors[target], anchor) {
				t.Errorf("%s: link to %s: there is no such heading", p.name, m[1])
			}
		}
	}
	for _, p := range all {
		if !linked[p.name] {
			t.Errorf("no page links to %s", p.name)
		}
	}
}

// TestPagesNamedInComments checks that the pages to which comments refer exist.
func TestPagesNamedInComments(t *testing.T) {
	for _, s := range tree(t) {
		for _, comment := range s.file.Comments {
			for _, name := range pagePath.FindAllString(comment.Text(), -1) {
				if _, err := os.Stat(name); err != nil {
					t.Errorf("%s:%d: %v", s.name, s.line(comment.Pos()), err)
				}
			}
		}
	}
}

// TestDocCommands checks that the packages, .ci/run steps and tests that the documents name exist. It does not run
// them.
func TestDocCommands(t *testing.T) {
	script, err := os.ReadFile(".ci/run")
	if err != nil {
		t.Fatal(err)
	}
	steps := words("long resume")
	for _, m := range ciStep.FindAllStringSubmatch(string(script), -1) {
		steps[m[1]] = true
	}
	tests := make(map[string]bool)
	for _, s := range tree(t) {
		for name := range s.file.Scope.Objects {
			tests[name] = true
		}
	}
	for _, p := range pages(t) {
		for _, m := range goRun.FindAllStringSubmatch(p.text, -1) {
			dir := strings.TrimSuffix(strings.TrimRight(m[1], "."), "/")
			if info, err := os.Stat(dir); err != nil || !info.IsDir() {
				t.Errorf("%s: %s: there is no such package", p.name, m[0])
			}
		}
		for _, m := range ciRun.FindAllStringSubmatch(p.text, -1) {
			if _, err := os.Stat(m[1]); err != nil && !steps[m[1]] { // a directory is a step too
				t.Errorf("%s: .ci/run has no step %q", p.name, m[1])
			}
		}
		for _, m := range testName.FindAllStringSubmatch(p.text, -1) {
			if !prefixOf(m[1], tests) {
				t.Errorf("%s: no test is called %s", p.name, m[1])
			}
		}
	}
}

func prefixOf(prefix string, names map[string]bool) bool {
	for n := range names {
		if strings.HasPrefix(n, prefix) {
			return true
		}
	}
	return false
}

// codeName matches `Type.name` or `name`, and the source file that may follow it in parentheses.
var codeName = regexp.MustCompile("`(\\w+(?:\\.\\w+)?)`(?:\\s+(?:\\(|in )`([\\w/]+\\.go)`)?")

// TestArchitectureNames checks that the architecture page names existing code, and the file that declares it.
func TestArchitectureNames(t *testing.T) {
	files := declaringFiles(t)
	text, err := os.ReadFile("docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range codeName.FindAllStringSubmatch(string(text), -1) {
		name, file := m[1], m[2]
		if file != "" && !slices.Contains(files[name], file) {
			t.Errorf("%s is declared in %v, not in %s", name, files[name], file)
		} else if strings.Contains(name, ".") && path.Ext(name) != ".go" && files[name] == nil {
			t.Errorf("%s is declared nowhere", name)
		}
	}
}

var (
	repositoryPath = regexp.MustCompile("`(\\w[\\w.-]*(?:/[\\w.-]+)+|\\w+\\.go)`")
	nameInFile     = regexp.MustCompile("`(?:\\w+\\.)?(\\w+)`\\s+in\\s+`([\\w/]+\\.(?:go|js))`")
)

// TestContributingNames checks that the files in CONTRIBUTING.md exist, and contain the names that it locates in them.
func TestContributingNames(t *testing.T) {
	text, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range repositoryPath.FindAllStringSubmatch(string(text), -1) {
		if _, err := os.Stat(m[1]); err != nil {
			t.Error(err)
		}
	}
	for _, m := range nameInFile.FindAllStringSubmatch(string(text), -1) {
		if code, _ := os.ReadFile(m[2]); !regexp.MustCompile(`\b` + m[1] + `\b`).Match(code) {
			t.Errorf("%s does not contain %s", m[2], m[1])
		}
	}
}

// declaringFiles maps name, package.name, Type.method and Type.field to the files that declare them.
func declaringFiles(t *testing.T) map[string][]string {
	files := make(map[string][]string)
	for _, s := range tree(t) {
		add := func(owner, name string) {
			files[name] = append(files[name], s.name)
			files[owner+"."+name] = append(files[owner+"."+name], s.name)
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				owner := s.file.Name.Name
				if n.Recv != nil {
					owner = strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")
				}
				add(owner, n.Name.Name)
			case *ast.TypeSpec:
				add(s.file.Name.Name, n.Name.Name)
				if st, ok := n.Type.(*ast.StructType); ok {
					for _, field := range st.Fields.List {
						for _, name := range field.Names {
							add(n.Name.Name, name.Name)
						}
					}
				}
			}
			return true
		})
	}
	return files
}
