package auth

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// quickHash is a line's hash that takes some milliseconds.
func quickHash(t *testing.T, password string) string {
	t.Helper()
	salt := []byte("twelve bytes")
	sum, err := pbkdf2.Key(sha512.New, password, salt, 5000, sha512.Size)
	if err != nil {
		t.Fatal(err)
	}
	b := base64.StdEncoding
	return fmt.Sprintf("$7$5000$%s$%s", b.EncodeToString(salt), b.EncodeToString(sum))
}

func loginFrom(address, user, password string) *access.Credentials {
	c := login(user, password)
	c.Peer = &access.Peer{Remote: &net.TCPAddr{IP: net.ParseIP(address), Port: 1}}
	return c
}

// TestLoginsOfOneAddress: hundreds of wrong passwords from one address do not make
// others wait. What is counted is how many of them are through before a client of
// another address is that came last, which a slow machine does not change.
func TestLoginsOfOneAddress(t *testing.T) {
	const tries = 300
	p := newTestPasswords(t, "u:"+quickHash(t, "secret")+"\n")
	held := 0
	for ; p.queue.free > 0; held++ {
		<-p.queue.enqueue("192.0.2.3")
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var through atomic.Int64
	var logins sync.WaitGroup
	for range tries {
		logins.Go(func() {
			if _, err := p.Authenticate(ctx, loginFrom("192.0.2.1", "u", "wrong")); errors.Is(err, access.ErrBadCredentials) {
				through.Add(1)
			}
		})
	}
	awaitLogins(t, p.queue, tries)
	logins.Go(func() {
		if _, err := p.Authenticate(ctx, loginFrom("192.0.2.2", "u", "secret")); err != nil {
			t.Error(err)
		}
		if n := through.Load(); n > tries*2/3 { // a thread may be held up for a while
			t.Errorf("%d wrong logins of another address came first", n)
		}
		cancel()
	})
	awaitLogins(t, p.queue, tries+1)
	for range held {
		p.queue.release()
	}
	logins.Wait()
	if w := p.queue; w.free != held || w.waiting != 0 || len(w.queues) != 0 || len(w.order) != 0 {
		t.Errorf("left: %+v", w)
	}
}

// awaitLogins returns when so many wait.
func awaitLogins(t *testing.T, w *fairQueue, count int) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		w.mu.Lock()
		waiting := w.waiting
		w.mu.Unlock()
		if waiting == count {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d logins wait, want %d", waiting, count)
		}
	}
}

// TestTurns: addresses are served in turn, and when too many wait the address with
// the most of them loses its last.
func TestTurns(t *testing.T) {
	w := newFairQueue(1)
	<-w.enqueue("a")
	first, second, other := w.enqueue("a"), w.enqueue("a"), w.enqueue("b")
	for i, next := range []turn{first, other, second} {
		w.release()
		select {
		case err := <-next:
			if err != nil {
				t.Errorf("turn %d: %v", i, err)
			}
		default:
			t.Errorf("turn %d went to somebody else", i)
		}
	}
	var last turn
	for range maxWaitingLogins {
		last = w.enqueue("a")
	}
	c := w.enqueue("c")
	if err := <-last; !errors.Is(err, errTooManyLogins) {
		t.Errorf("one too many: %v", err)
	}
	w.cancel("c", c)
	if w.waiting != maxWaitingLogins-1 {
		t.Errorf("%d wait", w.waiting)
	}
}
