// Package machine tests the store on small real file systems that it creates, mounts and breaks. It has only tests, and
// they need root.
//
// They are system tests. Each uses one loop device, and an image and a mount in its temporary directory. Run one test
// process at a time. The fault model is in docs/guarantees.md.
package machine
