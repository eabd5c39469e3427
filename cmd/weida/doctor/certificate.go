package doctor

import (
	"cmp"
	"errors"
	"io/fs"
	"time"

	"weida/fsync"
	"weida/internal/host/certs"
)

// Certificate describes the files of the https port.
type Certificate struct {
	Why      string    `json:"why"`
	Bad      string    `json:"bad"`     // why the node would not start with them
	Problem  string    `json:"problem"` // a certificate is not valid, or expires soon
	NotAfter time.Time `json:"notAfter"`
	KeyMode  uint32    `json:"keyMode"`
}

func probeCertificate(files certs.Files) *Certificate {
	source, err := certs.Open(files, time.Now)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return &Certificate{Why: err.Error()}
	case err != nil:
		return &Certificate{Bad: err.Error()}
	}
	state := source.State()
	c := &Certificate{Problem: state.Problem, NotAfter: state.NotAfter}
	if mode, err := fsync.Mode(cmp.Or(files.Key, files.Issuer)); err == nil {
		c.KeyMode = uint32(mode.Perm())
	}
	return c
}

func certificate(c *Certificate) Check {
	switch {
	case c.Bad != "":
		return fail("repair the files; the node does not start with them, and a running one keeps its previous chain",
			"%s", c.Bad)
	case c.Problem != "":
		return warn("HTTP clients refuse the port without a valid chain; a new one needs no restart", "%s", c.Problem)
	case c.KeyMode&0o007 != 0:
		return warn("chmod o= that file", "others can access the key of the https port (mode %04o)", c.KeyMode)
	}
	return ok("the files of the https port are valid until %s", c.NotAfter.UTC().Format(time.DateOnly))
}
