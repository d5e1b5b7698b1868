//go:build !darwin

package peers

import (
	"hash/fnv"
	"os"
	"sync"
)

// machineBootID names the present run of the boot-time clock, 0 if the kernel does not tell. The kernel chooses a
// boot id at each start. A time namespace adds its own offset to the clock.
var machineBootID = sync.OnceValue(func() uint64 {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(id) == 0 {
		return 0
	}
	offsets, _ := os.ReadFile("/proc/self/timens_offsets") // a kernel without the file has no such namespaces
	h := fnv.New64a()
	h.Write(append(id, offsets...))
	return h.Sum64()
})
