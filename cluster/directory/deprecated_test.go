package directory

import "testing"

func TestDirtyRefs(t *testing.T) {
	m := born(t, 1, "x")
	apply(t, m, up("x", 1))
	apply(t, m, present(Source{Node: "x", Boot: 1}, 1, 1, "a", "b"))
	if n := m.DirtyRefs(); n != 2 {
		t.Errorf("%d rows to write, want 2", n)
	}
	newFile().reopened(t, m)
	if n := m.DirtyRefs(); n != 0 {
		t.Errorf("%d rows to write after a checkpoint", n)
	}
}
