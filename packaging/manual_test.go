//go:build full

package packaging_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	stagedFiles  = regexp.MustCompile(`cp -R "\$root"/\{(.+)\} "\$3"`)
	packagedFile = regexp.MustCompile(`src: ([^,]+), dst: /usr/share/doc/weida/([^,}]+)`)
	relativeLink = regexp.MustCompile(`\]\(([^)\s#:]+)[)#]`)
)

// The archives and the Debian package have every file to which a page of their manual links.
func TestManualLinksOnlyToPackagedFiles(t *testing.T) {
	staged := stagedFiles.FindStringSubmatch(readFile(t, "build"))
	if staged == nil {
		t.Fatal("build copies no manual")
	}
	archived := strings.Split(staged[1], ",")
	var packaged []string
	for _, m := range packagedFile.FindAllStringSubmatch(readFile(t, "deb/nfpm.yaml"), -1) {
		if m[1] == m[2] {
			packaged = append(packaged, m[1])
		}
	}
	slices.Sort(archived)
	if slices.Sort(packaged); !slices.Equal(packaged, archived) {
		t.Errorf("the Debian package has %v, and the archives have %v", packaged, archived)
	}
	for _, root := range archived {
		err := fs.WalkDir(os.DirFS(".."), root, func(page string, _ fs.DirEntry, err error) error {
			if err != nil || path.Ext(page) != ".md" {
				return err
			}
			for _, m := range relativeLink.FindAllStringSubmatch(readFile(t, "../"+page), -1) {
				if top, _, _ := strings.Cut(path.Join(path.Dir(page), m[1]), "/"); !slices.Contains(archived, top) {
					t.Errorf("%s links to %s, which is not packaged", page, m[1])
				}
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}
