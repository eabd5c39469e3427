package httpapi

import (
	"context"
	"net/http"
)

type httpsKey struct{}

// MarkHTTPS returns a handler whose requests OnHTTPS recognizes.
func MarkHTTPS(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), httpsKey{}, true)))
	})
}

// OnHTTPS reports whether a request came on the https port. That port has the handler of the api port.
func OnHTTPS(r *http.Request) bool { return r.Context().Value(httpsKey{}) != nil }
