package adminclient

// Password is a password that an operator has chosen.
type Password struct {
	Text    string
	Overlap bool // the client's latest other password stays valid
}
