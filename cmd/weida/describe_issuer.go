package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/internal/lists"
)

func (s sheet) issuer(spec control.IssuerSpec) {
	s.row("url", "%s", wording.Word(spec.URL))
	s.row("audience", "%s", wording.Word(spec.Audience))
	if len(spec.ClientIDs) > 0 {
		s.row("client ids", "%s need no audience", strings.Join(lists.Map(spec.ClientIDs, wording.Word), ", "))
	}
	if spec.KeysURL != "" {
		s.row("keys", "from %s", wording.Word(spec.KeysURL))
	}
	if spec.Keys != "" {
		s.row("keys", "those in spec.keys")
	}
	authority, people := "the system's roots", "cannot log in"
	if spec.CA != "" {
		authority = wording.Amount(uint64(strings.Count(spec.CA, "-----BEGIN")), "certificate")
	}
	if login := spec.Login; login.ClientID != "" {
		scopes := lists.Map(lists.AppendNew(login.Scopes, "openid"), wording.Word)
		client := oauthClient(login.ClientID, login.ClientSecretFile)
		people = "log in with " + client + " · scopes " + strings.Join(scopes, ", ")
	}
	s.row("authority", "%s", authority)
	s.row("people", "%s", people)
	if login := spec.Login; login.DeviceClientID != "" {
		s.row("", "`weida login` uses %s", oauthClient(login.DeviceClientID, login.DeviceClientSecretFile))
	}
	if len(spec.Login.Parameters) > 0 {
		s.row("parameters", "%s", namedValues(spec.Login.Parameters))
	}
	for i, rule := range spec.Rules {
		s.row(onlyFirst(i, "rules"), "%s → %s", namedValues(rule.Claims), wording.Resource(control.KindClient, rule.Client))
	}
	if len(spec.Rules) == 0 {
		s.row("rules", "none, so no token has access")
	}
}

func oauthClient(id, secretFile string) string {
	if secretFile == "" {
		return "the client id " + wording.Word(id)
	}
	return fmt.Sprintf("the client id %s and the secret in %s", wording.Word(id), wording.Word(secretFile))
}

func namedValues(values map[string]string) string {
	return strings.Join(lists.Map(slices.Sorted(maps.Keys(values)), func(name string) string {
		return wording.Word(name) + "=" + wording.Word(values[name])
	}), " ")
}
