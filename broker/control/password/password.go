// Package password makes and checks the stored hashes of passwords that people have chosen.
//
// A hash is KIND$220000$SALT$KEY. SALT has 16 bytes and KEY has 32, both in base64 without padding. KEY comes from
// PBKDF2 with HMAC-SHA-512. All hashes have the same number of iterations, so that every check takes the same time.
// Only a check of the kind RabbitPBKDF2 takes longer, because it computes RabbitMQ's slow hash first.
package password

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// LengthMax limits a chosen password, in bytes.
const LengthMax = 1024

const (
	iterations     = 220_000
	saltSize       = 16
	keySize        = 32
	rabbitSaltSize = 4
	// rabbitIterations is fixed in RabbitMQ's module for PBKDF2, whose hashes do not state it.
	rabbitIterations = 210_000
)

// Kind says what the input of PBKDF2 is.
type Kind string

// The kinds. The input of all but the first is RabbitMQ's hash of the password. RabbitMQ's salt is the beginning of
// SALT.
const (
	Chosen       Kind = "pbkdf2-sha512"
	RabbitSHA256 Kind = "pbkdf2-sha512-rabbitmq-sha256"
	RabbitSHA512 Kind = "pbkdf2-sha512-rabbitmq-sha512"
	RabbitPBKDF2 Kind = "pbkdf2-sha512-rabbitmq-pbkdf2-sha256"
)

var encoding = base64.RawStdEncoding

// Check returns why a text cannot be chosen as a password, or nil. The error does not repeat the text.
func Check(password string) error {
	switch {
	case password == "":
		return errors.New("the password is empty")
	case len(password) > LengthMax:
		return fmt.Errorf("the password is longer than %d bytes", LengthMax)
	case !utf8.ValidString(password):
		return errors.New("the password is not UTF-8")
	case strings.ContainsFunc(password, unicode.IsControl):
		return errors.New("the password has a line break or another control character")
	}
	return nil
}

// Hash returns the hash of a password with a new salt, or the error of Check. It is slow.
func Hash(password string) (string, error) { return HashAs(Chosen, password) }

// HashAs is Hash for any kind.
func HashAs(kind Kind, password string) (string, error) {
	if err := Check(password); err != nil {
		return "", err
	}
	salt := make([]byte, saltSize)
	_, _ = rand.Read(salt) // it never fails
	input, err := kind.input(salt, password)
	if err != nil {
		return "", err
	}
	return derive(kind, salt, input)
}

// Wrap returns the hash that admits the password of a user's password_hash in RabbitMQ's definitions. The same
// arguments give the same hash, so a repeated import changes nothing. It is slow.
func Wrap(kind Kind, user, rabbitHash string) (string, error) {
	salt, digest, err := SplitRabbit(kind, rabbitHash)
	if err != nil {
		return "", err
	}
	name := saltOf(user)
	return derive(kind, slices.Concat(salt, name[:saltSize-len(salt)]), string(digest))
}

// SplitRabbit returns the two parts of RabbitMQ's password_hash.
func SplitRabbit(kind Kind, rabbitHash string) (salt, digest []byte, _ error) {
	raw, err := base64.StdEncoding.DecodeString(rabbitHash)
	saltBytes, digestBytes := kind.rabbitSizes()
	if err != nil || len(raw) != saltBytes+digestBytes {
		return nil, nil, fmt.Errorf("the hash is not %d bytes in base64", saltBytes+digestBytes)
	}
	return raw[:saltBytes], raw[saltBytes:], nil
}

// Matches reports whether a hash is that of a password. It is slow.
func Matches(hash, password string) bool {
	kind, salt, err := parse(hash)
	// RabbitMQ stores the hash of an empty password, and refuses its login. HMAC ignores zeros at the end of its key.
	if err != nil || password == "" || strings.Contains(password, "\x00") {
		return false
	}
	input, err := kind.input(salt, password)
	if err != nil {
		return false
	}
	again, err := derive(kind, salt, input)
	return err == nil && subtle.ConstantTimeCompare([]byte(again), []byte(hash)) == 1
}

// Validate returns why a text is no hash, or nil. The error does not repeat the text, which may be a password.
func Validate(hash string) error {
	_, _, err := parse(hash)
	return err
}

// rabbitSizes returns the lengths of the two parts of RabbitMQ's password_hash, in bytes.
func (k Kind) rabbitSizes() (salt, digest int) {
	switch k {
	case RabbitSHA512:
		return rabbitSaltSize, sha512.Size
	case RabbitPBKDF2:
		return saltSize, sha256.Size
	default:
		return rabbitSaltSize, sha256.Size
	}
}

// input returns what PBKDF2 gets in place of a password.
func (k Kind) input(salt []byte, password string) (string, error) {
	salted := slices.Concat(salt[:rabbitSaltSize], []byte(password))
	switch k {
	case RabbitSHA256:
		sum := sha256.Sum256(salted)
		return string(sum[:]), nil
	case RabbitSHA512:
		sum := sha512.Sum512(salted)
		return string(sum[:]), nil
	case RabbitPBKDF2:
		key, err := pbkdf2.Key(sha256.New, password, salt, rabbitIterations, sha256.Size)
		return string(key), err
	default:
		return password, nil
	}
}

func derive(kind Kind, salt []byte, input string) (string, error) {
	key, err := pbkdf2.Key(sha512.New, input, salt, iterations, keySize)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s$%d$%s$%s", kind, iterations, encoding.EncodeToString(salt), encoding.EncodeToString(key)), nil
}

func parse(hash string) (_ Kind, salt []byte, _ error) {
	parts := strings.Split(hash, "$")
	kind := Kind(parts[0])
	if kind != Chosen && kind != RabbitSHA256 && kind != RabbitSHA512 && kind != RabbitPBKDF2 {
		return "", nil, fmt.Errorf("is of an unknown kind: a hash begins with %s$", Chosen)
	}
	if len(parts) != 4 || parts[1] != strconv.Itoa(iterations) {
		return "", nil, fmt.Errorf("does not have the form %s$%d$SALT$KEY", kind, iterations)
	}
	salt, key := decode(parts[2]), decode(parts[3])
	if len(salt) != saltSize || len(key) != keySize {
		return "", nil, fmt.Errorf("needs a salt of %d bytes and a key of %d, in base64 without padding", saltSize, keySize)
	}
	return kind, salt, nil
}

// decode returns nil unless a text is the only spelling of its bytes.
func decode(text string) []byte {
	b, err := encoding.DecodeString(text)
	if err != nil || encoding.EncodeToString(b) != text {
		return nil
	}
	return b
}

// WrapPlain is Wrap for a password that RabbitMQ has not hashed. Its salt follows from the user's name alone.
func WrapPlain(user, password string) (string, error) {
	if err := Check(password); err != nil {
		return "", err
	}
	name := saltOf(user)
	input, err := RabbitSHA256.input(name[:saltSize], password)
	if err != nil {
		return "", err
	}
	return derive(RabbitSHA256, name[:saltSize], input)
}

// saltOf returns what takes the place of a random salt in the hashes of an import.
//
// An import needs no cluster and prints only hashes. With a random salt, the cluster could not recognize a revoked
// password among them. A password that somebody types keeps a random salt, which rules out tables for common names.
func saltOf(user string) [sha256.Size]byte { return sha256.Sum256([]byte("weida password\n" + user)) }

// Origin says which function has made a hash.
type Origin int

// The origins.
const (
	Random       Origin = iota // Hash or HashAs
	Wrapped                    // Wrap
	WrappedPlain               // WrapPlain
)

// OriginOf returns the origin of a user's hash. ok is false if the text is no hash.
func OriginOf(user, hash string) (_ Origin, ok bool) {
	kind, salt, err := parse(hash)
	switch name := saltOf(user); {
	case err != nil:
		return Random, false
	case bytes.HasPrefix(name[:], salt):
		return WrappedPlain, true
	case kind == RabbitPBKDF2 || bytes.HasPrefix(name[:], salt[rabbitSaltSize:]):
		return Wrapped, true
	}
	return Random, true
}
