// Package input reads what users write: text files, lines, numbers and sizes.
//
// A file gives the same result however an editor or a shell saved it, or an error names the cause and the line.
// Package document builds YAML and JSON on top of it.
package input
