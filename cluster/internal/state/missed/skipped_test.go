package missed

import (
	"fmt"
	"testing"
)

func TestRetainedPrevails(t *testing.T) {
	var s Set
	for _, retained := range []bool{false, true, false} {
		s.Add("value", retained)
		s.Add("command", false)
	}
	got := map[string]bool{}
	Each(s.Names(), func(name string, retained bool) { got[name] = retained })
	if fmt.Sprint(got) != "map[command:false value:true]" || !s.Names().Complete {
		t.Errorf("the set is %v", s.Names())
	}
}

func TestFullSetIsIncomplete(t *testing.T) {
	var s Set
	for i := range maxBytes / nameBytes {
		s.Add(fmt.Sprint(i), false)
	}
	if names := s.Names(); names.Complete || names.SizeVT() > maxBytes {
		t.Errorf("%d names are complete: %t", len(names.Plain), names.Complete)
	}
}
