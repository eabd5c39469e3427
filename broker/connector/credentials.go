package connector

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weida/broker/connector/driver"
	"weida/fsync"
)

const (
	// credentialsDir is the part of the connector directory that holds credentials. File connectors cannot use it.
	credentialsDir = "credentials"
	// credentialMax bounds the size of one file.
	credentialMax = 1 << 20
)

// The policy keys of credentials.
const (
	userKey     = "user"
	passwordKey = "passwordFile"
	tokenKey    = "tokenFile"
	caKey       = "caFile"
	certKey     = "certFile"
	keyKey      = "keyFile"
)

// credentialFiles are the credentials as a spec names them.
type credentialFiles struct {
	user  string
	files map[string]string // by policy key
}

// takeCredentials removes the credentials from policy, and returns them. No error repeats a value, which may be a
// secret in the wrong place.
func takeCredentials(policy map[string]string, address string) (credentialFiles, error) {
	c := credentialFiles{user: policy[userKey], files: make(map[string]string)}
	delete(policy, userKey)
	for _, key := range []string{passwordKey, tokenKey, caKey, certKey, keyKey} {
		name, ok := policy[key]
		if !ok {
			continue
		}
		if !strings.HasPrefix(filepath.Clean(name), credentialsDir+string(filepath.Separator)) {
			return c, &SpecError{"spec.policy." + key, "must name a file below " + credentialsDir + "/ in the node's " +
				"connector directory, such as " + credentialsDir + "/NAME"}
		}
		c.files[key] = name
		delete(policy, key)
	}
	for _, key := range slices.Sorted(maps.Keys(policy)) {
		if lower := strings.ToLower(key); lower == "password" || lower == "token" || lower == "secret" {
			return c, &SpecError{"spec.policy." + key, "would store a secret in the cluster: put it into a file below " +
				credentialsDir + "/ in the node's connector directory, and name that in passwordFile or tokenFile"}
		}
	}
	scheme, _, _ := strings.Cut(strings.ToLower(address), ":")
	switch {
	case c.has(passwordKey) && c.user == "":
		return c, &SpecError{"spec.policy." + passwordKey, "needs the policy key user"}
	case c.has(certKey) != c.has(keyKey):
		return c, &SpecError{"spec.policy", "needs both certFile and keyFile, or neither"}
	case (c.has(caKey) || c.has(certKey)) && slices.Contains([]string{"amqp", "kafka", "nats"}, scheme):
		return c, &SpecError{"spec.address", "does not use TLS, but the policy names TLS files: use the scheme amqps, " +
			"kafkas or tls"}
	}
	return c, nil
}

func (c credentialFiles) has(key string) bool { return c.files[key] != "" }

func (c credentialFiles) unusable(key, why string) error {
	return &stopError{reasonCredentials, fmt.Sprintf("spec.policy.%s cannot be used: %s; nothing was moved; correct the "+
		"file on the connector's node", key, why)}
}

// read reads the files from the connector directory dir. No error has any of their content.
func (c credentialFiles) read(files fsync.FS, dir string) (driver.Credentials, error) {
	out := driver.Credentials{User: c.user, TLS: &tls.Config{MinVersion: tls.VersionTLS12}}
	content := make(map[string][]byte)
	for _, key := range slices.Sorted(maps.Keys(c.files)) {
		if dir == "" {
			return out, &stopError{reasonCredentials, "spec.policy." + key + " cannot be used: the node file sets no " +
				"connectors.dir; nothing was moved; set connectors.dir in the node file of the connector's node, and " +
				"restart that node"}
		}
		path, err := confine(dir, c.files[key], true)
		if err == nil {
			content[key], err = fsync.ReadFile(files, path, credentialMax)
		}
		if refused, ok := errors.AsType[*PathError](err); ok {
			return out, c.unusable(key, strconv.Quote(refused.Path)+" "+refused.Why)
		} else if err != nil {
			return out, c.unusable(key, err.Error())
		}
		if strings.TrimRight(string(content[key]), "\r\n") == "" {
			return out, c.unusable(key, "the file is empty")
		}
	}
	out.Password = strings.TrimRight(string(content[passwordKey]), "\r\n")
	out.Token = strings.TrimRight(string(content[tokenKey]), "\r\n")
	if c.has(caKey) {
		out.TLS.RootCAs = x509.NewCertPool()
		if !out.TLS.RootCAs.AppendCertsFromPEM(content[caKey]) {
			return out, c.unusable(caKey, "the file has no PEM certificate")
		}
	}
	if c.has(certKey) {
		pair, err := tls.X509KeyPair(content[certKey], content[keyKey])
		if err != nil { // its text can quote the files
			return out, c.unusable(certKey, "it and keyFile are not a PEM certificate and its private key")
		}
		out.TLS.Certificates = []tls.Certificate{pair}
	}
	return out, nil
}

// redactor replaces the secrets of c, in the forms in which a library or a server may repeat them.
func redactor(c driver.Credentials) *strings.Replacer {
	var forms []string
	for _, secret := range []string{c.Password, c.Token} {
		if secret == "" {
			continue
		}
		quoted := strconv.Quote(secret)
		forms = append(forms, secret, quoted[1:len(quoted)-1], url.QueryEscape(secret), url.PathEscape(secret),
			url.UserPassword("", secret).String()[1:])
		for _, prefix := range []string{"", c.User + ":", "\x00" + c.User + "\x00"} { // HTTP Basic and SASL PLAIN
			forms = append(forms, base64.RawStdEncoding.EncodeToString([]byte(prefix+secret)))
		}
	}
	slices.SortFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may begin another
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, "[redacted]")
	}
	return strings.NewReplacer(pairs...)
}
