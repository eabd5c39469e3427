// Package webclient makes the HTTP client for an identity provider.
package webclient

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"time"

	"weida/internal/host/socket"
)

const (
	timeout = 30 * time.Second
	// bodyMax limits a response, in bytes.
	bodyMax = 1 << 20
)

// Trusting returns TLS settings that trust some PEM certificates alone, or the system's roots if there are none.
func Trusting(certificates string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if certificates == "" {
		return config, nil
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM([]byte(certificates)) {
		return nil, errors.New("the text has no valid certificate")
	}
	return config, nil
}

// New returns a client that trusts as Trusting says. It sends nothing without TLS, follows no redirect, and limits the
// size of a response. It uses the proxy in HTTPS_PROXY.
func New(certificates string) (*http.Client, error) {
	config, err := Trusting(certificates)
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Timeout: timeout,
		Transport: guarded{&http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: socket.Dial, TLSClientConfig: config, DisableKeepAlives: true,
			TLSHandshakeTimeout: timeout,
		}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

type guarded struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (g guarded) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return nil, errors.New("the URL does not begin with https://")
	}
	response, err := g.next.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, bodyMax)
	}
	return response, err
}
