package nodefile

import (
	"strings"
	"testing"
)

func TestHTTPSKeys(t *testing.T) {
	for text, want := range map[string]string{
		"https: :8443":                                          "has no certificate",
		"certificate: {chain: c, key: k}":                       "https is missing",
		"httpsAdvertise: a:443":                                 "https is missing",
		"https: :8443\ncertificate: {key: k}":                   "certificate.chain is missing",
		"https: :8443\ncertificate: {chain: c}":                 "certificate.key is missing",
		"https: 8443\nissuer: i":                                "not of the form HOST:PORT",
		"https: https://a:8443\nissuer: i":                      "not of the form HOST:PORT",
		"https: :7443\napi: :7443\nissuer: i":                   "different ports",
		"https: :8443\nissuer: i\nhttpsAdvertise: 0.0.0.0:8443": "httpsAdvertise",
	} {
		var f File
		err := Decode("node.yaml", []byte(text), &f)
		if err == nil {
			err = f.Check()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
