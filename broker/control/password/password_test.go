package password

import (
	"strings"
	"testing"
)

// The hash of "pässword" with the salt 0123456789abcdef, from Python's hashlib.
const known = "pbkdf2-sha512$220000$MDEyMzQ1Njc4OWFiY2RlZg$ZyTbN8UIeTCEDSV6i6JnRt1+lU0H/qfIWUmSyNXXUtY"

func TestMatches(t *testing.T) {
	for text, want := range map[string]bool{"pässword": true, "password": false, "pässword\x00": false, "": false} {
		if Matches(known, text) != want {
			t.Errorf("Matches(%q) is not %v", text, want)
		}
	}
}

func TestEachHashHasItsOwnSalt(t *testing.T) {
	first, err := Hash("secret")
	second, _ := Hash("secret")
	if err != nil || first == second || !Matches(first, "secret") {
		t.Errorf("the hashes are %s and %s: %v", first, second, err)
	}
}

func TestWrap(t *testing.T) {
	// The digests of the salt 908DC60A and the password test12, from Python's hashlib.
	for kind, rabbitHash := range map[Kind]string{
		RabbitSHA256: "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR",
		RabbitSHA512: "kI3GChuNuIYf8lRbCCxZjgjKwsY19ns6+uFO0zcXRBGA/XGJPYD8OWMy7EB8TaOmAzjP2azv84GbINYwX2cDWb4DHnc=",
		// This one has the salt 0123456789abcdef.
		RabbitPBKDF2: "MDEyMzQ1Njc4OWFiY2RlZtP3SVd99iJno0KEXc6bxGYkrFmfUYwbY7ssaA6BZP5X",
	} {
		hash, err := Wrap(kind, "shop", rabbitHash)
		if err != nil || !Matches(hash, "test12") || Matches(hash, rabbitHash) {
			t.Errorf("%s: %s, %v", kind, hash, err)
		}
		if _, err := Wrap(kind, "shop", rabbitHash[4:]); err == nil {
			t.Errorf("%s takes a hash that is cut short", kind)
		}
	}
}

func TestErrorsRepeatNoSecret(t *testing.T) {
	for _, text := range []string{"", "SECRET\n", "SECRET\x00", "SECRET\xff", strings.Repeat("SECRET", LengthMax)} {
		if _, err := Hash(text); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("Hash(%.20q): %v", text, err)
		}
	}
	for _, text := range []string{
		"", "SECRET", "$2b$12$SECRET", string(Chosen), known + "$SECRET", known + "\n", known[:len(known)-4],
		strings.Replace(known, "220000", "1", 1),
	} {
		if err := Validate(text); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("Validate(%q): %v", text, err)
		}
	}
}
