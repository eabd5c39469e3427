package setup

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/durable"
	"weida/cmd/weida/internal/exit"
	"weida/fsync"
	"weida/internal/host/certs"
	"weida/internal/text/input"
)

const (
	httpsFileName = "https.json"
	tokenFileName = "token"
	// folderToken is the name in the cluster of the token in a client's folder.
	folderToken = "folder"
)

// httpsContext is the content of httpsFileName. Its paths are relative to the folder.
type httpsContext struct {
	URLs      []string `json:"urls"`
	CAFile    string   `json:"caFile,omitempty"` // "" selects the system's certificates
	TokenFile string   `json:"tokenFile"`
}

// httpsFiles are the files in a client's folder with which a program uses the https port.
type httpsFiles struct {
	dir   string
	nodes []status.HTTPSNode

	// planToken sets these.
	token    string // the secret to write; "" if the file stays as it is
	obstacle string // why the folder gets no files, or ""
}

func (h *httpsFiles) path(name string) string { return filepath.Join(h.dir, name) }

// text returns the content of one of the files, or "" if it cannot be read.
func (h *httpsFiles) text(name string) string {
	const fileMax = 1 << 20
	b, _ := input.ReadFile(h.path(name), fileMax) // nil after an error
	b, _ = input.Text(b)                          // likewise
	return strings.TrimSpace(string(b))
}

func (h *httpsFiles) served() bool {
	return slices.ContainsFunc(h.nodes, func(n status.HTTPSNode) bool { return n.URL != "" })
}

// held returns the position of the token in the folder's file, or -1.
func (h *httpsFiles) held(tokens []control.Token) int {
	hash := control.HashToken(h.text(tokenFileName))
	return slices.IndexFunc(tokens, func(t control.Token) bool { return t.Hash == hash })
}

// obstacleTo returns why the folder cannot get a new token beside the others, or "".
func (h *httpsFiles) obstacleTo(others []control.Token) string {
	switch {
	case checkAbsent(h.path(tokenFileName)) != nil && checkAbsent(h.path(httpsFileName)) == nil:
		return h.path(tokenFileName) + " exists and is not a token of this client; move it away"
	case len(others) >= control.TokensMax:
		return fmt.Sprintf("the client has %d tokens already; revoke one", len(others))
	}
	return ""
}

// planToken returns a client's tokens, with a new one if the folder needs one. With rotate, the earlier token of the
// folder always ends. A token that the operator has put into the file stays.
func (h *httpsFiles) planToken(tokens []control.Token, rotate bool) []control.Token {
	held, old := h.held(tokens), tokenIndex(tokens, folderToken)
	rotate = rotate && old >= 0
	if !rotate && (held >= 0 || !h.served()) {
		return tokens
	}
	others := slices.DeleteFunc(slices.Clone(tokens), func(t control.Token) bool { return t.Name == folderToken })
	if held >= 0 && held != old {
		return others
	}
	if held < 0 {
		h.obstacle = h.obstacleTo(others)
	}
	switch {
	case h.obstacle == "":
		h.token = newToken()
		return append(others, control.Token{Name: folderToken, Hash: control.HashToken(h.token)})
	case rotate:
		return others
	}
	return tokens
}

// checkAdd refuses to write the files where they would be useless, or would end a token that is in use elsewhere.
// hasKey says that the folder has the client's key.
func (h *httpsFiles) checkAdd(client string, tokens []control.Token, hasKey bool) error {
	why := ""
	switch old := tokenIndex(tokens, folderToken); {
	case !h.served():
		why = fmt.Sprintf("no node is known to serve https; `%s tls init` gives them the port", wording.Self())
	case h.held(tokens) >= 0:
	case !hasKey && checkAbsent(h.path(tokenFileName)) != nil:
		why = h.path(tokenFileName) + " exists and is not a token of this client; move it away"
	case old >= 0 && !hasKey:
		why = fmt.Sprintf("another folder has the token of client %s; name it with --out, or end that token with `%s "+
			"client token revoke %[1]s %[3]s`", client, wording.Self(), folderToken)
	case old < 0:
		why = h.obstacleTo(tokens)
	}
	if why != "" {
		return exit.Errorf(exit.Refused, "%s; nothing was changed", why)
	}
	return nil
}

// write writes the files. It returns the path of httpsFileName, or "" if the folder gets none.
func (h *httpsFiles) write() (path string, warnings []string, err error) {
	if h.obstacle != "" {
		return "", []string{fmt.Sprintf("the folder has no files for the https port, because %s; then run `%s client https`",
			h.obstacle, wording.Self())}, nil
	}
	var names []string
	contents := make(map[string]string)
	add := func(name, text string) { names, contents[name] = append(names, name), text }
	if h.served() {
		var c httpsContext
		var authorities string
		if c, authorities, warnings = h.context(); authorities != "" {
			add(authorityFileName, authorities)
		}
		b, err := json.MarshalIndent(c, "", "  ")
		if err != nil {
			return "", nil, err
		}
		add(httpsFileName, string(b)+"\n")
		path = h.path(httpsFileName)
	}
	if h.token != "" {
		add(tokenFileName, h.token+"\n")
	}
	for _, name := range names {
		if err = durable.MakeDirs(h.dir); err == nil {
			err = fsync.WriteFileAtomic(fsync.OS(), h.dir, name, []byte(contents[name]))
		}
		if err != nil {
			return "", nil, fmt.Errorf("%s was not written: %w", h.path(name), err)
		}
	}
	return path, warnings, nil
}

// context returns the content of httpsFileName, and that of authorityFileName if it has to be written. It keeps the
// certificates that the operator has given the folder.
func (h *httpsFiles) context() (c httpsContext, authorities string, warnings []string) {
	var own []status.HTTPSNode
	var foreign []string
	for _, n := range h.nodes {
		switch {
		case !n.Known:
			warnings = append(warnings, fmt.Sprintf("%s lacks node %s, which is down; "+
				"`weida client https` adds it once it runs", httpsFileName, n.Name))
		case n.URL == "":
		case n.Authority != "" && !n.Proxied:
			own = append(own, n)
		default:
			foreign = append(foreign, n.Name)
		}
		if n.URL != "" && !slices.Contains(c.URLs, n.URL) {
			c.URLs = append(c.URLs, n.URL)
		}
	}
	var before httpsContext
	_ = json.Unmarshal([]byte(h.text(httpsFileName)), &before) // a missing or damaged file has nothing to keep
	c.TokenFile = tokenFileName
	kept := h.text(authorityFileName)
	if certs.IsAuthority(h.path(authorityFileName)) {
		kept = ""
	}
	switch {
	case before.CAFile != "" && before.CAFile != authorityFileName:
		c.CAFile = before.CAFile
	case len(own) > 0, kept != "" && before.CAFile != "":
		c.CAFile = authorityFileName
	}
	if len(own) == 0 {
		return c, "", warnings
	}
	if len(foreign) > 0 {
		warnings = append(warnings, fmt.Sprintf("the certificate of %s is not from the cluster's authority; add its root "+
			"to %s", strings.Join(foreign, ", "), h.path(c.CAFile)))
	}
	if kept != "" {
		authorities = kept + "\n"
	}
	for _, one := range status.Authorities(own) {
		if !strings.Contains(authorities, one) {
			authorities += one
		}
	}
	return c, authorities, warnings
}
