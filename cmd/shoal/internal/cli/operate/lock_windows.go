package operate

import "os"

// lock returns true. No lock is needed, because a file that another command has open cannot be deleted.
func lock(*os.File) bool { return true }

// allowRename closes a file, because an open one cannot be renamed.
func allowRename(f *os.File) error { return f.Close() }
