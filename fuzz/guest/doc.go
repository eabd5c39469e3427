// Package guest boots a distribution's kernel in QEMU, and checks that each flush of package fsync reaches the disk. It
// has only tests.
//
// They are skipped unless WEIDA_KERNEL names a directory with the unpacked Debian packages of one amd64 kernel: its
// image, its headers and its kbuild. `.ci/install guest` prepares one. They need root, for a loop device. The guest
// has no network, and its only program is the test binary.
package guest
