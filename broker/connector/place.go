package connector

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"weida/fsync"
	"weida/internal/text/input"
)

// ownPrefix begins the names of the files that connectors keep for themselves.
const ownPrefix = ".weida-"

// place holds the paths of a connector's files.
type place struct {
	file  string
	dir   string // of the state file and the lock
	state string // name in dir
	lock  string
}

// place resolves the connector's file.
func (c *file) place() (place, error) {
	path, err := confine(c.o.Dir, c.plan.path, false)
	if err != nil {
		return place{}, err
	}
	dir, own := filepath.Clean(c.o.Dir), ownPrefix+c.id()
	return place{file: path, dir: dir, state: own + ".state", lock: filepath.Join(dir, own+".lock")}, nil
}

// confine resolves name, which must be inside the connector directory dir. Only a credential may be in credentialsDir,
// and its path may have links that stay there, as in a Kubernetes Secret. No other part of a path below dir may be a
// link, because a link could lead anywhere.
func confine(dir, name string, credential bool) (string, error) {
	if dir == "" {
		return "", &PathError{name, "cannot be used: the node file sets no connectors.dir"}
	}
	dir = filepath.Clean(dir)
	path := filepath.Clean(name)
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	below, err := filepath.Rel(dir, path)
	if err != nil || !filepath.IsLocal(below) || below == "." {
		return "", &PathError{name, "is not in " + dir + ", the node's connector directory"}
	}
	parts := strings.Split(below, string(filepath.Separator))
	if strings.HasPrefix(parts[len(parts)-1], ownPrefix) {
		return "", &PathError{name, "begins with " + ownPrefix + ", which is reserved for connector state"}
	}
	if !credential && len(parts) > 1 && strings.EqualFold(parts[0], credentialsDir) {
		return "", &PathError{name, "is in " + credentialsDir + "/, which is reserved for the credentials of connectors"}
	}
	if _, err := fsync.Mode(dir); errors.Is(err, fs.ErrNotExist) {
		return "", &PathError{name, "cannot be used: " + dir + " (connectors.dir) does not exist on " +
			"the connector's node; create it there for the node's user, or name a directory that the node can create " +
			"and restart it"}
	}
	at := dir
	for i, part := range parts {
		at = filepath.Join(at, part)
		mode, err := fsync.Mode(at)
		switch {
		case errors.Is(err, fs.ErrNotExist) && i == len(parts)-1:
			continue // a sink creates it, and a source fails to open it
		case err != nil:
			return "", err
		case i < len(parts)-1 && !mode.IsDir():
			return "", &PathError{name, fmt.Sprintf("goes through %s, which is not a directory", at)}
		case i == len(parts)-1 && !mode.IsRegular():
			return "", &PathError{name, "is not a regular file"}
		case credential:
			return followCredential(at, filepath.Join(parts[1:]...), name)
		}
	}
	return path, nil
}

// followCredential resolves the file below of the directory credentials. name is for errors.
func followCredential(credentials, below, name string) (string, error) {
	path, err := input.FollowInside(credentials, below)
	if errors.Is(err, input.ErrLeavesDirectory) {
		return "", &PathError{name, "has a symbolic link that leads out of " + credentials}
	} else if err != nil {
		return "", err
	}
	mode, err := fsync.Mode(path)
	if err == nil && !mode.IsRegular() {
		return "", &PathError{name, "is not a regular file"}
	}
	return path, err
}
