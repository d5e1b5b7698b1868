//test:package slow

package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func requestWith(body io.Reader) *request {
	return &request{Request: httptest.NewRequest(http.MethodPost, "/", body), backend: &Backend{MemoryLimit: 16 << 20}}
}

func isTooLarge(err error) bool {
	var r *Refusal
	return errors.As(err, &r) && r.Status == http.StatusRequestEntityTooLarge
}

// TestEveryBodyIsLimitedWhileItIsRead: a body of empty entries is refused long before its end.
func TestEveryBodyIsLimitedWhileItIsRead(t *testing.T) {
	nested := `{"rules":[` + strings.Repeat("{},", 999) + "{}]}"
	for _, entry := range []string{"{}", "0", nested} {
		text := `{"users":[` + strings.Repeat(entry+",", 7_500_000/(len(entry)+1)) + "{}]}"
		for _, e := range endpoints {
			if e.body == nil || entry != "{}" && !e.hasLargeBody {
				continue
			}
			body := strings.NewReader(text)
			if _, err := e.serve(requestWith(body)); !isTooLarge(err) || len(text)-body.Len() > 1<<20 {
				t.Errorf("%s, %.20s: %v after %d bytes", e.path, entry, err, len(text)-body.Len())
			}
		}
	}
}

func TestRestoreMustFitIntoMemory(t *testing.T) {
	r := requestWith(strings.NewReader(`{"part":"` + strings.Repeat("A", types.MaxImportBytes) + `"}`))
	if err := r.decodeBody(new(types.Restore), maxPartBytes); !isTooLarge(err) || !strings.Contains(err.Error(), "memory-limit") {
		t.Error(err)
	}
	one, _ := (&shoalpb.Load{Sessions: []*shoalpb.LoadSession{{}}}).MarshalVT()
	if err := r.decodePart("part", bytes.Repeat(one, 20_000), new(shoalpb.Load)); !isTooLarge(err) {
		t.Error(err)
	}
	if err := r.decodePart("part", bytes.Repeat(one, 1000), new(shoalpb.Load)); err != nil {
		t.Error(err)
	}
}

// FuzzEntryCounter: nothing inside a text counts, wherever the reads end.
func FuzzEntryCounter(f *testing.F) {
	f.Add(`{"a":[null,"\"],\\`)
	f.Fuzz(func(t *testing.T, text string) {
		io.Copy(io.Discard, &entryCounter{from: strings.NewReader(text), limits: usualEntries})
		data, _ := json.Marshal([]any{text, map[string]string{text: text}})
		c := &entryCounter{from: iotest.OneByteReader(bytes.NewReader(data)), limits: usualEntries}
		if _, err := io.Copy(io.Discard, c); err != nil || c.entries != 1 || c.records != 1 || len(c.open) != 0 {
			t.Errorf("%s: %+v, %v", data, c, err)
		}
	})
}
