package fsync

// Memory is memory that outlives the process but not the boot, like the page cache. SharedMemory is the real one, and
// memfs and faultfs have one for tests. All methods are safe for concurrent use.
type Memory interface {
	// Open maps the region that an earlier process left. The error is fs.ErrNotExist if there is none, and ErrLocked
	// if it is still mapped.
	Open(key RegionKey) (Region, error)
	// Create maps a new, empty region, which replaces one that an earlier process left.
	Create(key RegionKey) (Region, error)
}

// RegionKey names the region of one data directory. A copy of the directory at another path has another key.
type RegionKey struct {
	Dir  string
	Disk [16]byte
}

// Region is an array of 64-bit words in a Memory. Loads and stores are atomic, also when the process is killed, and
// make no system call. After Close or Remove, a store does nothing.
type Region interface {
	// Len returns the number of words.
	Len() int
	// Grow extends the region with zeros to n words. It reserves their memory, so that a store cannot fail.
	Grow(n int) error
	// Load returns word i.
	Load(i int) uint64
	// Store sets word i.
	Store(i int, v uint64)
	// Close leaves the region for the next process.
	Close() error
	// Remove closes and deletes the region.
	Remove() error
}
