package endpoint

import (
	"crypto"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"path/filepath"
	"strings"
	"time"

	"weida/fsync"
	"weida/internal/text/input"
)

// Fingerprint is the SHA-256 of a public key in its SubjectPublicKeyInfo form: the identity of a node or client.
type Fingerprint [sha256.Size]byte

const fingerprintPrefix = "sha256:"

func (f Fingerprint) String() string { return fingerprintPrefix + hex.EncodeToString(f[:]) }

// ParseFingerprint reads the form that String writes.
func ParseFingerprint(s string) (f Fingerprint, err error) {
	digits, ok := strings.CutPrefix(s, fingerprintPrefix)
	b, herr := hex.DecodeString(digits)
	if !ok || herr != nil || len(b) != len(f) {
		return f, fmt.Errorf("%.100q is not a fingerprint: expected %s and 64 hexadecimal digits", s, fingerprintPrefix)
	}
	copy(f[:], b)
	return f, nil
}

// Identity is a key pair with the certificate that carries it.
type Identity struct {
	cert        tls.Certificate
	fingerprint Fingerprint
}

// Fingerprint names the identity.
func (i *Identity) Fingerprint() Fingerprint { return i.fingerprint }

// KeyError is a key that may not be used.
type KeyError struct {
	Path  string
	Cause string
}

func (e *KeyError) Error() string {
	return fmt.Sprintf("%s: %s; it was not used and not changed", e.Path, e.Cause)
}

const keyFileMax = 16 << 10

// LoadOrCreateIdentity reads dir/name.key and dir/name.crt, or creates both durably if there is no key.
// A key that users other than its owner and group can read is refused. Both files may be symbolic links, as in a
// mounted Kubernetes secret.
func LoadOrCreateIdentity(files fsync.FS, dir, name string) (*Identity, error) {
	keyName := filepath.Join(dir, name+".key")
	keyPath, err := input.FollowLink(keyName)
	if err != nil {
		return nil, err
	}
	keyPEM, err := fsync.ReadFile(files, keyPath, keyFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		if keyPEM, err = createKey(files, dir, name); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	if err := checkPrivate(keyPath); err != nil {
		return nil, err
	}
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, &KeyError{keyPath, err.Error() + "; restore it from a backup, or move it away to get a new identity"}
	}
	return loadCertificate(files, dir, name, key, keyPath == keyName)
}

// checkPrivate refuses a key file that is open to every user. Its group may have access, because that is how a service
// reads a key that root owns, and how a Kubernetes pod gets its volumes.
func checkPrivate(path string) error {
	mode, err := fsync.Mode(path)
	if err != nil {
		return err
	}
	if mode = mode.Perm(); mode&0o007 != 0 {
		return &KeyError{path, fmt.Sprintf("the private key is open to others (mode %#o); "+
			"if nobody else can have read it: chmod 600 it", mode)}
	}
	return nil
}

func createKey(files fsync.FS, dir, name string) ([]byte, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	b := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return b, fsync.WriteFileAtomic(files, dir, name+".key", b)
}

// ParseKey parses the content of a NAME.key file: PKCS #8 in a PEM block. The error does not contain the key.
func ParseKey(b []byte) (ed25519.PrivateKey, error) {
	block := firstPEMBlock(b)
	if block == nil {
		return nil, errors.New("it holds no PEM block")
	}
	k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	key, ok := k.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("it is not an Ed25519 key")
	}
	return key, nil
}

// firstPEMBlock returns the first PEM block of a file, whatever its byte order mark and line ends, or nil.
func firstPEMBlock(b []byte) *pem.Block {
	if text, err := input.Text(b); err == nil {
		b = text
	}
	block, _ := pem.Decode(b)
	return block
}

// loadCertificate reads the certificate, or creates it from the key. A new one is written only if store is set, because
// the directory of a linked key is usually read-only.
func loadCertificate(files fsync.FS, dir, name string, key ed25519.PrivateKey, store bool) (*Identity, error) {
	path, err := input.FollowLink(filepath.Join(dir, name+".crt"))
	if err != nil {
		return nil, err
	}
	b, err := fsync.ReadFile(files, path, keyFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		if b, err = createCertificate(key, name); err == nil && store {
			err = fsync.WriteFileAtomic(files, dir, name+".crt", b)
		}
	}
	if err != nil {
		return nil, err
	}
	block := firstPEMBlock(b)
	if block == nil {
		return nil, &KeyError{path, "it holds no PEM block; remove it, and it is recreated from the key"}
	}
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, &KeyError{path, err.Error() + "; remove it, and it is recreated from the key"}
	}
	if pub, ok := leaf.PublicKey.(ed25519.PublicKey); !ok || !pub.Equal(key.Public()) {
		return nil, &KeyError{path, "it is the certificate of another key; remove it, and it is recreated"}
	}
	return identityOf(key, leaf), nil
}

func identityOf(key ed25519.PrivateKey, leaf *x509.Certificate) *Identity {
	return &Identity{
		cert:        tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: crypto.Signer(key), Leaf: leaf},
		fingerprint: fingerprintOf(leaf),
	}
}

// NewIdentity creates an identity that exists only in memory.
func NewIdentity(name string) (*Identity, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	b, err := createCertificate(key, name)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(b)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, err
	}
	return identityOf(key, leaf), nil
}

// derive derives a secret for one purpose from the private key. It is the same at every start.
func (i *Identity) derive(purpose string) (secret [32]byte, err error) {
	key, ok := i.cert.PrivateKey.(ed25519.PrivateKey)
	if !ok {
		panic("bug: endpoint: an identity without an Ed25519 key")
	}
	b, err := hkdf.Key(sha256.New, key.Seed(), nil, "weida "+purpose, len(secret))
	copy(secret[:], b)
	return secret, err
}

func fingerprintOf(c *x509.Certificate) Fingerprint { return sha256.Sum256(c.RawSubjectPublicKeyInfo) }

func createCertificate(key ed25519.PrivateKey, name string) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: "weida " + name},
		NotBefore:    time.Now().Add(-24 * time.Hour), // clocks differ
		NotAfter:     time.Now().AddDate(100, 0, 0),   // trust ends by taking the fingerprint off the list
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}
