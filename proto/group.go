package shoalpb

import "fmt"

// GroupName is what logs and operators call a raft group: "directory" for 0, "shard-N" for the others.
func GroupName(id uint32) string {
	if id == 0 {
		return "directory"
	}
	return fmt.Sprintf("shard-%d", id)
}
