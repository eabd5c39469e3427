package httpapi

import (
	"io"
	"net/http"
	"testing"

	"weida/broker/access"
)

func TestInProcess(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/abort" {
			panic(http.ErrAbortHandler)
		}
		caller, err := Identify(r, access.NewLogins(access.NewTable(nil)))
		if err != nil {
			t.Error(err)
		}
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, caller.Who.Name+" from "+r.RemoteAddr)
	})
	shop := access.Caller{Who: access.Principal{Name: "shop"}}
	client := http.Client{Transport: InProcess{Handler: handler, Caller: shop, From: "there"}}
	response, err := client.Get("http://localhost/")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusCreated || string(body) != "shop from there" {
		t.Errorf("the response is %d %q", response.StatusCode, body)
	}
	if _, err := client.Get("http://localhost/abort"); err == nil {
		t.Error("an aborted response was returned as complete")
	}
}
