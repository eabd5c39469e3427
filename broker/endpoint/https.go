package endpoint

import "crypto/tls"

// protocolHTTP is the only protocol of the admin API over TLS.
const protocolHTTP = "http/1.1"

// ServerTLS returns the settings for a node's admin API over TLS. The handshake proves the caller's key, if it shows
// one, but accepts any: the server must check PeerKey for each request.
func ServerTLS(id *Identity) *tls.Config {
	c := tlsConfig(id, protocolHTTP)
	c.ClientAuth = tls.RequestClientCert
	return c
}

// ClientTLS returns the settings for a caller of the admin API over TLS. The handshake fails with an *UntrustedError
// unless the server's key is trusted as a node.
func ClientTLS(id *Identity, nodes *Trust) *tls.Config {
	c := tlsConfig(id, protocolHTTP)
	c.VerifyConnection = verify(nodes, func(r Role) bool { return r == RoleNode }, string(RoleNode))
	return c
}

// PeerKey returns the key that the other side of a TLS connection has proved, or false if there is none.
func PeerKey(s *tls.ConnectionState) (Fingerprint, bool) {
	if s == nil || len(s.PeerCertificates) == 0 {
		return Fingerprint{}, false
	}
	return fingerprintOf(s.PeerCertificates[0]), true
}
