// Package storage tests nodes whose disks fail, fill, lose power or hold damaged data. Its nodes flush their files.
package storage
