package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
)

// Chunk is how many bytes of a list are buffered before they are sent.
const Chunk = 32 << 10

// Encode returns the JSON of a value that can be encoded, with a newline.
func Encode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic("bug: admin: cannot encode a response: " + err.Error())
	}
	return b.Bytes()
}

// WriteJSON sends a whole response with the JSON of v.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	Write(w, status, "application/json", Encode(v))
}

// Write sends a whole response.
func Write(w http.ResponseWriter, status int, kind string, body []byte) {
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(status)
	_, _ = w.Write(body) // an error means that the client has gone
}
