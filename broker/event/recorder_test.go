package event

import "testing"

// TestWatchesPublish: a trace of other topics or clients lets a publish take the short way.
func TestWatchesPublish(t *testing.T) {
	for f, want := range map[Filter]bool{
		{}: true, {Topic: "a/+"}: true, {Client: "c"}: true, {Client: "c", Topic: "a/#"}: true,
		{Topic: "b/#"}: false, {Client: "d"}: false, {Client: "c", Topic: "b"}: false,
	} {
		r := New("n")
		if err := r.addWatch(&watch{filter: f}); err != nil || r.WatchesPublish("c", "a/b") != want {
			t.Errorf("%+v: want %t (%v)", f, want, err)
		}
	}
}
