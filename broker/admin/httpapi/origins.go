package httpapi

import (
	"context"
	"net/http"
)

type originsKey struct{}

// AllowOrigins returns a request for the web page that lets the page contact some other origins.
func AllowOrigins(r *http.Request, origins []string) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), originsKey{}, origins))
}

// AllowedOrigins returns the origins of AllowOrigins.
func AllowedOrigins(r *http.Request) []string {
	origins, _ := r.Context().Value(originsKey{}).([]string) // most requests have none
	return origins
}
