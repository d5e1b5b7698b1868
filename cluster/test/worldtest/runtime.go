//go:build virtualtime

package worldtest

import _ "unsafe" // for linkname

// isIdleInSynctest is the runtime's table of the waits during which a bubble's clock may advance.
// Linking it needs -checklinkname=0.
//
//go:linkname isIdleInSynctest runtime.isIdleInSynctest
var isIdleInSynctest [25]bool

// The waits for a Mutex and an RWMutex are not in the table. So the clock would stand for ever when
// a library holds a lock while it waits for the network or the disk. checkRuntime checks the numbers.
func init() {
	const lock, readLock, writeLock = 22, 23, 24
	setLocksIdle = func(idle bool) {
		isIdleInSynctest[lock], isIdleInSynctest[readLock], isIdleInSynctest[writeLock] = idle, idle, idle
	}
}
