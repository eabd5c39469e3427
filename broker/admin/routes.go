package admin

import (
	"bytes"
	"errors"
	"net/http"

	"weida/broker/admin/httpapi"
	"weida/broker/wire"
)

const (
	textKind   = "text/plain; charset=utf-8"
	eventKind  = "text/event-stream"
	yamlKind   = "application/yaml"
	metricKind = "text/plain; version=0.0.4"
	pemKind    = "application/x-pem-file"
)

// The parameters that several routes take.
var (
	paramExpected = httpapi.Param{
		Name: "expectedVersion", Doc: "refuse unless the resource has this version; 0 means it must not exist",
	}
	paramDryRun = httpapi.Param{Name: "dryRun", Doc: "1 returns what would happen, and changes nothing"}
	paramLimit  = httpapi.Param{Name: "limit", Doc: "the most items to return"}
	paramAfter  = httpapi.Param{Name: "after", Doc: "return only names after this one"}
	paramWatch  = httpapi.Param{Name: "watch", Doc: "1 streams every change after resourceVersion, as server-sent " +
		"events"}
	paramWatchFrom = httpapi.Param{Name: "resourceVersion", Doc: "the version after which a watch begins"}
)

// bodyMax bounds the body of a request.
const bodyMax = 1 << 20

func readBody(r *http.Request, memory *bytes.Buffer) ([]byte, error) {
	return readBodyUpTo(r, memory, bodyMax)
}

func readBodyUpTo(r *http.Request, memory *bytes.Buffer, limit int64) ([]byte, error) {
	if err := httpapi.CheckEncoding(r); err != nil {
		return nil, err
	}
	tooLarge := httpapi.Refuse(http.StatusRequestEntityTooLarge, wire.InvalidResource, "the body has more than %d bytes",
		limit)
	if r.ContentLength > limit {
		return nil, tooLarge
	}
	_, err := memory.ReadFrom(http.MaxBytesReader(nil, r.Body, limit))
	var over *http.MaxBytesError
	switch {
	case errors.As(err, &over):
		return nil, tooLarge
	case err != nil:
		return nil, httpapi.WrongField("", "the body ended early: %v", err)
	}
	return memory.Bytes(), nil
}

// readJSON reads a request's body into a struct.
func readJSON(c *httpapi.Call, into any) error {
	b, err := readBody(c.Request, new(bytes.Buffer))
	if err != nil {
		return err
	}
	return httpapi.Unmarshal(b, into)
}
