//go:build !unix

package input

// OwnedLike is always true here, because the directory's access control list decides who can create a file.
func OwnedLike(string, string) bool { return true }
