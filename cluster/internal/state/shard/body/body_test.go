//test:package serial

package body

import (
	"testing"
	"unsafe"
)

// TestBodySize: a million of them wait on the disk.
func TestBodySize(t *testing.T) {
	if size := unsafe.Sizeof(Body{}); size > 48 {
		t.Errorf("a body takes %d bytes", size)
	}
}
