// Package powercut provides a real file system on a simulated block device whose power can be cut.
//
//	image, a sparse file <- volatile cache, in this process <- FUSE file <- loop device <- ext4 or xfs <- node
//
// Writes stay in the cache until the kernel flushes the device, and then go to the image. A cut keeps none, all or a
// seeded subset of the unflushed 512-byte sectors, and an older write of a sector may win over a newer one. Remount
// restores the power, and the file system recovers from the image.
//
//	d, err := powercut.New(dir, powercut.Options{FS: "ext4", Seed: seed})
//	defer d.Close()
//	… run a node on a directory below d.Mount()
//	d.Stall(); kill -9 the node and do not wait; lost := d.Cut(powercut.Some); wait for the node's end
//	err = d.Remount()
//	… start the node on what is left
//
// Everything flushed before a cut is in the image, and nothing written after it is. When the cache is full, its oldest
// writes go to the image without a flush, as on a real disk. A test can also make writes fail or hang, make flushes
// fail or do nothing (Lie), slow or stall the device, and fill the file system. Heal ends these faults. A test that
// stalls a disk must heal or cut it, or its users block forever. Limit makes the disk as slow as a cloud volume.
//
// New, Remount and Close belong to one goroutine; the other methods are safe for concurrent use. Close removes all
// mounts and devices, and New removes those that a killed process left. The package needs root, /dev/fuse and loop
// devices; Available says what is missing. The fault model is in docs/guarantees.md.
package powercut
