package admission

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestLongNamesAreNotKept: what bans remember of a Client Identifier is small, however long the identifier is.
func TestLongNamesAreNotKept(t *testing.T) {
	b := NewBans(BanRule{Events: 3})
	now := time.Now()
	long := strings.Repeat("x", 1000)
	for i := range 1000 {
		b.Count(fmt.Sprint(i, long), now)
	}
	kept := 0
	for name := range b.recent {
		kept += len(name)
	}
	if kept > 200*1000 {
		t.Errorf("1,000 names take %d bytes", kept)
	}
	for range 3 {
		b.Count("7"+long, now)
	}
	if !b.IsBanned("7"+long, now) || b.IsBanned("8"+long, now) {
		t.Error("not the one that connects too often is banned")
	}
	found := ""
	b.each(now, func(name string, _ time.Time) bool { found += name; return true })
	if found != "7"+long || b.IsBanned("7"+long, now) {
		t.Errorf("the list has %.10q…, and lifts no ban", found)
	}
}
