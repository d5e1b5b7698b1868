package event

import (
	"fmt"
	"net/netip"
	"testing"
)

// TestScannersDisplaceNoDevice: not from many addresses, with many reasons, or with the failure of a device that retries.
func TestScannersDisplaceNoDevice(t *testing.T) {
	r := New("n")
	fail := func(class string, host, port int, reason string) {
		r.NoteHandshake(class, Event{Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(host >> 8), byte(host)}), uint16(port)), Reason: reason})
	}
	r.Note(Event{Kind: Refuse, Reason: "client identifier is empty"})
	fail("certificate", 1, 1, "expired")
	fail("websocket", 1, 1, "wrong path")
	fail("tls", 1, 1, "old version")
	fail("tls", 1, 2, "old version")
	for i := range 5000 {
		fail("tls", 2+i, 1, "scan")
		fail("websocket", 2, i, fmt.Sprint("path ", i))
	}
	got := r.Handshakes()
	if want := 2 + maxClassFailures + maxAddressFailures; len(got) != want || len(r.Recent(Filter{})) != 1 {
		t.Errorf("%d failures are kept, want %d; the history has %v", len(got), want, r.Recent(Filter{}))
	}
	counts := map[string]uint64{}
	for _, e := range got {
		counts[e.Reason] += e.Count
	}
	if counts["expired"] != 1 || counts["wrong path"] != 1 || counts["old version"] != 2 || counts["path 4999"] != 1 {
		t.Error(counts)
	}
}
