package admin

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/control"
	"weida/broker/control/password"
	"weida/broker/endpoint"
)

func TestBasicLoginWithAPassword(t *testing.T) {
	t.Parallel()
	r := newHTTPSRig(t, nil)
	hash, err := password.Hash("CANARY")
	if err != nil {
		t.Fatal(err)
	}
	r.set(access.Principal{
		Key: access.OwnerOf("ann"), Owner: access.OwnerOf("ann"), Name: "ann", Role: endpoint.RoleAdmin,
		Passwords: []control.Password{{Hash: hash}},
	})
	basic := func(login, method, target, body string) answer {
		value := "Basic " + base64.StdEncoding.EncodeToString([]byte(login))
		return r.as("", method, target, body, append([]string{"Authorization", value}, ownPage...)...)
	}
	created := basic("ann:CANARY", "PUT", "/v1/clients/shop", `{"spec":{"passwords":[{"hash":"`+hash+`"}]}}`)
	if created.status == http.StatusUnauthorized {
		t.Errorf("the right password gets %+v", created)
	}
	basic("ann:CANARY", "PUT", "/v1/clients/shop", `{"spec":{"tokens":[{"name":"slip","hash":"CANARY"}]}}`)
	if a := r.as("CANARY", "GET", "/version", ""); a.status != http.StatusUnauthorized {
		t.Errorf("the password as a bearer token gets %d", a.status)
	}
	wrong, unknown := basic("ann:CANARY2", "GET", "/version", ""), basic("bob:CANARY", "GET", "/version", "")
	if wrong.status != http.StatusUnauthorized || unknown.status != wrong.status ||
		string(unknown.body) != string(wrong.body) {
		t.Errorf("a wrong password gets %+v, and an unknown name %+v", wrong, unknown)
	}
	log := r.log.take()
	for part, want := range map[string]bool{
		`who="client ann (password)"`: true, "no client has this name": true, "no password and no token": true,
		"slip": true, "CANARY": false, hash[len(hash)-20:]: false,
	} {
		if strings.Contains(log, part) != want {
			t.Errorf("whether the log has %q is not %v: %s", part, want, log)
		}
	}
}
