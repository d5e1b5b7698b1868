package peers

import (
	"hash/fnv"
	"sync"

	"golang.org/x/sys/unix"
)

// machineBootID names the present run of the boot-time clock, 0 if the kernel does not tell.
var machineBootID = sync.OnceValue(func() uint64 {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil || id == "" {
		return 0
	}
	h := fnv.New64a()
	h.Write([]byte(id))
	return h.Sum64()
})
