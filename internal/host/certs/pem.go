// Package certs makes and loads the certificates of the https port.
//
// A cluster has one Authority, whose key stays with the admin. It signs an issuer for each node: an intermediate
// certificate that is limited to the node's names. The node signs its own server certificates with that issuer. An
// operator's chain can take the issuer's place. A Source serves either, and follows the files.
package certs

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weida/internal/text/input"
)

// fileMax limits the size of a file of certificates or keys.
const fileMax = 1 << 20

const certificateBlock = "CERTIFICATE"

// pemFile is a file's content, and its path for messages.
type pemFile struct {
	path string
	data []byte
}

func readFile(path string) (pemFile, error) {
	data, err := input.ReadFile(path, fileMax)
	return pemFile{path, data}, err
}

// blocks decodes the file. Package pem skips a damaged block silently, which would drop a part of a chain.
func (f pemFile) blocks() (blocks []*pem.Block, _ error) {
	const derSequence = "\x30\x82"
	if bytes.HasPrefix(f.data, []byte(derSequence)) {
		return nil, fmt.Errorf("%s is binary, such as DER or PKCS #12; convert it to PEM with openssl", f.path)
	}
	text, err := input.Text(f.data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, err)
	}
	// Concatenation of files without a last line end joins two markers, and a paste may indent the lines.
	text = bytes.ReplaceAll(text, []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
	var trimmed []byte
	markers, last := 0, []byte(nil)
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		if bytes.HasPrefix(line, []byte("-----B")) || bytes.HasPrefix(line, []byte("-----E")) {
			markers++
		}
		trimmed, last = append(append(trimmed, line...), '\n'), line
	}
	for block, rest := pem.Decode(trimmed); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	if cutInMarker := len(last) > 0 && bytes.HasPrefix([]byte("-----"), last); cutInMarker || markers != 2*len(blocks) {
		return nil, fmt.Errorf("%s has a PEM block that is cut off or damaged", f.path)
	}
	return blocks, nil
}

// certificates returns the file's certificates in order, without repeats. There is at least one.
func (f pemFile) certificates() (list []*x509.Certificate, _ error) {
	blocks, err := f.blocks()
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		if block.Type != certificateBlock {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: certificate %d cannot be read: %w", f.path, len(list)+1, err)
		}
		if !slices.ContainsFunc(list, c.Equal) {
			list = append(list, c)
		}
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s holds no certificate%s", f.path, foundInstead(blocks))
	}
	return list, nil
}

// key returns the file's first private key.
func (f pemFile) key() (crypto.Signer, error) {
	blocks, err := f.blocks()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(blocks, func(b *pem.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") })
	if i < 0 {
		return nil, fmt.Errorf("%s holds no private key%s", f.path, foundInstead(blocks))
	}
	key, err := parseKey(blocks[i])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, err)
	}
	return key, nil
}

func foundInstead(blocks []*pem.Block) string {
	if len(blocks) == 0 {
		return " in PEM form"
	}
	return fmt.Sprintf("; it begins with a block of type %q", blocks[0].Type)
}

func parseKey(block *pem.Block) (crypto.Signer, error) {
	if block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "" {
		return nil, errors.New("the key has a password; remove it with `openssl pkey`")
	}
	if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
		return key, nil
	}
	key, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // nil after an error
	if signer, ok := key.(crypto.Signer); ok {
		return signer, nil
	}
	return nil, errors.New("the key is damaged, or is not an RSA or ECDSA key in PKCS #1, PKCS #8 or SEC 1 form")
}

// certifies reports whether c has the public half of key.
func certifies(c *x509.Certificate, key crypto.Signer) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(c.PublicKey)
}

func encodeCertificate(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: c.Raw})
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}
