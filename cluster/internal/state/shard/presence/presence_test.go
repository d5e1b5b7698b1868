//test:package serial

package presence

import (
	"strconv"
	"testing"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestList: changes come out in order, with their numbers, also after a restart.
func TestList(t *testing.T) {
	var l List
	if l.Take() != nil || l.First() != 0 {
		t.Error("an empty list has a change")
	}
	for i := range 5 {
		l.Add(&shoalpb.ClientStatus{Conn: uint64(i)})
	}
	l.Take()
	var again List
	again.Restore(l.First(), l.Oldest(9))
	for want := uint64(1); want < 5; want++ {
		if first, s := again.First(), again.Take(); first != want || s.Conn != want {
			t.Errorf("change %d is of connection %d, want %d", first, s.Conn, want)
		}
	}
	if again.Len() != 0 || again.First() != 5 || l.Len() != 4 || len(l.Oldest(2)) != 2 {
		t.Errorf("%d left, next is %d", again.Len(), again.First())
	}
}

// TestMessage: subscribers get the connection and the node as User Properties, and the register
// forgets clients that have gone.
func TestMessage(t *testing.T) {
	for _, tc := range []struct {
		status  *shoalpb.ClientStatus
		payload string
		kept    time.Duration // 0: for ever
	}{
		{&shoalpb.ClientStatus{Online: true, ExpiryS: 9}, "online", 0},
		{&shoalpb.ClientStatus{}, "offline", time.Minute},
		{&shoalpb.ClientStatus{ExpiryS: 3600}, "offline", time.Hour},
		{&shoalpb.ClientStatus{ExpiryS: 1<<32 - 1}, "offline", 24 * time.Hour},
	} {
		tc.status.Client, tc.status.Conn, tc.status.Node = "a/b", 77, "n1"
		m := Message(tc.status)
		const properties = "&\x00\x0aconnection\x00\x0277&\x00\x04node\x00\x02n1"
		if m.Topic != "$SYS/clients/a%2Fb/status" || string(m.Payload) != tc.payload || string(m.Properties) != properties || !m.Retain || m.ExpiryMs != nil {
			t.Errorf("%v: %v", tc.status, m)
		}
		if kept := Retained(tc.status, m); kept.GetExpiryMs() != uint64(tc.kept.Milliseconds()) || string(kept.Payload) != tc.payload || kept.Topic != m.Topic {
			t.Errorf("%v is retained as %v", tc.status, kept)
		}
	}
}

// TestThin: while subscribers cannot be told, clients that connect again and again fill the list only to a
// length that depends on their number. The latest change of each is kept, in order.
func TestThin(t *testing.T) {
	for _, clients := range []int{1, 1000, 1023, 1024, 5000} {
		var l List
		const times = 40_000
		for i := range times {
			l.Add(&shoalpb.ClientStatus{Client: strconv.Itoa(i % clients), Conn: uint64(i)})
			l.Thin()
		}
		if most := 4 * max(clients, thinThreshold); l.Len() > most {
			t.Errorf("%d changes of %d clients wait", l.Len(), clients)
		}
		if next := l.First() + uint64(l.Len()); next != times {
			t.Errorf("the next change has number %d, want %d", next, times)
		}
		last := times - clients
		for _, s := range l.Oldest(l.Len())[l.Len()-clients:] {
			if int(s.Conn) != last {
				t.Fatalf("%d clients: change %d is missing, or has lost its place", clients, last)
			}
			last++
		}
	}
}

// TestThinConnections: however many changes wait, and wherever an Announce has cut the list, those of each client alternate
// and end with its latest.
func TestThinConnections(t *testing.T) {
	for _, clients := range []int{1, 1000, 5000} {
		var l List
		told := map[string]*shoalpb.ClientStatus{}
		tell := func() {
			s := l.Take()
			if last := told[s.Client]; s.Online == last.GetOnline() || !s.Online && s.Conn != last.Conn {
				t.Fatalf("%d clients: %v follows %v", clients, s, last)
			}
			told[s.Client] = s
		}
		rounds := 21 + 20_000/clients*2
		for i := range rounds * clients {
			l.Add(&shoalpb.ClientStatus{Client: strconv.Itoa(i % clients), Conn: uint64(i / clients / 2), Online: i/clients%2 == 0})
			if l.ThinConnections(); i%7 == 0 {
				tell()
			}
			if l.Len() > 12*clients+4*thinThreshold {
				t.Fatalf("%d changes of %d clients wait", l.Len(), clients)
			}
		}
		for l.Len() > 0 {
			tell()
		}
		for client, s := range told {
			if want := uint64(rounds / 2); !s.Online || s.Conn != want {
				t.Fatalf("%s ends with %v, want connection %d", client, s, want)
			}
		}
	}
}
