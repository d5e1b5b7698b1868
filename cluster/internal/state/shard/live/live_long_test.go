package live

import (
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLongTopics: a long topic takes little, and a record that an older build has made of it stays valid.
func TestLongTopics(t *testing.T) {
	long := strings.Repeat("x", 60_000)
	var l Topics
	l.Add(l.Key(long+"1"), "p", 1, false)
	if l.Bytes() > 1000 || !l.Find(long+"1").IsFrom("p") || l.Find(long+"2") != nil {
		t.Errorf("%d bytes: %+v, %+v", l.Bytes(), l.Find(long+"1"), l.Find(long+"2"))
	}
	l.Add(long+"2", "p", 2, false) // without Key, as in format 1
	l.Add(l.Key(long+"2"), "q", 3, false)
	row := &shoalpb.ReplayRow{}
	l.Record(row)
	l = Restore(row)
	if x := l.Find(long + "2"); l.Len() != 2 || !x.IsFrom("p") || !x.IsFrom("q") || x.Last != 3 {
		t.Errorf("%d topics, the second is %+v", l.Len(), x)
	}
	l.Passed(long + "1")
	l.Passed(long + "2")
	if l.Len() != 0 || l.Bytes() != 0 {
		t.Errorf("%d topics with %d bytes are left", l.Len(), l.Bytes())
	}
}
