package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/control"
	"weida/cmd/weida/internal/wording"
	"weida/internal/lists"
)

func (s sheet) issuer(spec control.IssuerSpec) {
	s.row("url", "%s", wording.Word(spec.URL))
	s.row("audience", "%s", wording.Word(spec.Audience))
	authority, people := "the system's roots", "cannot log in"
	if spec.CA != "" {
		authority = wording.Amount(uint64(strings.Count(spec.CA, "-----BEGIN")), "certificate")
	}
	if login := spec.Login; login.ClientID != "" {
		scopes := lists.Map(lists.AppendNew(login.Scopes, "openid"), wording.Word)
		people = "log in with the client id " + wording.Word(login.ClientID) + " · scopes " + strings.Join(scopes, ", ")
	}
	s.row("authority", "%s", authority)
	s.row("people", "%s", people)
	for i, rule := range spec.Rules {
		claims := lists.Map(slices.Sorted(maps.Keys(rule.Claims)), func(name string) string {
			return fmt.Sprintf("%s=%s", wording.Word(name), wording.Word(rule.Claims[name]))
		})
		s.row(onlyFirst(i, "rules"), "%s → %s", strings.Join(claims, " "), wording.Resource(control.KindClient, rule.Client))
	}
	if len(spec.Rules) == 0 {
		s.row("rules", "none, so no token has access")
	}
}
