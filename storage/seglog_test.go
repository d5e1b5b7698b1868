package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/storage/durable"
)

// TestQuietGroupKeepsNoSpace: a group that stores nothing for long keeps its entries, but not all that
// other groups have stored since.
//
//test:norace
func TestQuietGroupKeepsNoSpace(t *testing.T) {
	skipIfShort(t)
	defer func(was LogEngine) { testEngine = was }(testEngine)
	testEngine = EngineSegments
	path := t.TempDir()
	d := openDirWith(t, path, Options{segmentBytes: 8 << 10})
	l := openTestLog(t, d)
	quiet, busy := l.Group(1), l.Group(2)
	must(t, quiet.SetUint64(keyCurrentTerm, 3))
	must(t, quiet.StoreLogs(entries(1, 40, 1, 1000)))
	want := dumpGroup(t, quiet)
	for i := range uint64(3000) {
		must(t, busy.StoreLogs(entries(i+1, 1, 1, 500)))
		if i%10 == 9 {
			must(t, busy.DeleteRange(1, i-5))
		}
	}
	if size, free := l.Usage(); size > 300<<10 || free > size {
		t.Errorf("%d bytes, %d of them free, for 50 KB of entries", size, free)
	}
	if dumpGroup(t, quiet) != want {
		t.Error("the quiet group differs")
	}
	must(t, d.Close())
	d = openDir(t, path)
	if quiet = openTestLog(t, d).Group(1); dumpGroup(t, quiet) != want {
		t.Error("the quiet group differs after opening")
	}
}

// FuzzSegLog reads commits that no program has written.
func FuzzSegLog(f *testing.F) {
	f.Add([]byte{recordSpan})
	f.Add([]byte{recordSpan, recordHead, 1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0})
	c := segCommit{buf: []byte{recordSpan}}
	c.putStable(1, &head{stable: map[string][]byte{"k": []byte("v")}})
	log := &segLog{}
	c.putChange(&change{group: 1, head: head{first: 1, last: 2}, steps: []step{{append: log.encode(1, entries(1, 2, 1, 10))}}})
	f.Add(c.buf)
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) == 0 || len(body) > 4096 {
			return
		}
		dir := t.TempDir()
		path := filepath.Join(dir, segmentsName)
		must(t, durable.NewSegments(path, "disk", durable.PageBytes, durable.NewHealth(dir, nil, nil), os.OpenFile, body))
		var s *segLog
		var err error
		took := heaptest.Allocated(func() { s, err = readSegLog(path, "disk") })
		if took > 16<<20 {
			t.Errorf("%d bytes took %d bytes of memory", len(body), took)
		}
		if err != nil {
			return
		}
		for id, h := range s.heads() {
			for i := h.first; i <= h.last && i > 0; i++ {
				if ref, ok := s.find(id, i); !ok || ref.at == 0 {
					t.Fatalf("entry %d of group %d has no place", i, id)
				}
			}
		}
		must(t, s.Close())
	})
}
