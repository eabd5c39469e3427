// Package endpoint owns the QUIC connections, the keys, and the decision who may connect.
//
// Clients and nodes connect over QUIC with TLS 1.3 and a certificate on both sides. A certificate only carries a key.
// A peer's identity is the SHA-256 fingerprint of the public key that it proves in the handshake, and the trust set
// gives that key its role.
//
//   - A connection exists only after the peer has proved a trusted key. Nothing is decoded before that.
//   - Every limit of QUIC is set here, on both sides. Early data and datagrams are off.
//   - A private key that anyone but its owner can read is refused.
//
// Any goroutine may call the package. A stream has one reader and one writer at a time.
//
// The errors *UntrustedError, *UnreachableError and *KeyError say what to do about them.
//
// Whatever carries bytes between clients and nodes belongs in this folder. The subfolders are peer (the links between
// nodes), transport (a connection as both sides use it), memconn (such a connection in memory), channel, bodystream,
// liveness, udp and tcp.
package endpoint
