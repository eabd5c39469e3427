// Package document reads YAML and JSON documents that users write, and writes YAML that it reads back unchanged.
//
// The type of the target decides what a scalar means: 007 is the name "007" in a string and the number 7 in an
// integer. Time and memory are linear in the size of the file.
package document
