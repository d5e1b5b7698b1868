package postgres

import (
	"net"
	neturl "net/url"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// commit is the statement with its end, unlike READ COMMITTED.
const commit = "COMMIT\x00"

// startRelay returns a URL whose connections pass the relay.
func startRelay(t *testing.T, url string) (string, *tt.Relay) {
	u, err := neturl.Parse(url)
	tt.Must(t, err)
	relay := tt.StartRelay(t, u.Host)
	return strings.Replace(url, u.Host, relay.Addr, 1), relay
}

func wantOnce(t *testing.T, url string, last int) {
	t.Helper()
	wantRows(t, url, "SELECT payload_text FROM readings ORDER BY id", tt.Numbers(1, last)...)
}

func wantPosition(t *testing.T, w target.Writer, want uint64) {
	t.Helper()
	if got, known := w.Position(); got != want || !known {
		t.Errorf("position %d, %v; want %d", got, known, want)
	}
}

// bothWays runs a test with a direct connection, and through PgBouncer.
func bothWays(t *testing.T, test func(t *testing.T, url string)) {
	t.Parallel()
	t.Run("direct", func(t *testing.T) { test(t, newDatabase(t)) })
	t.Run("pgbouncer", func(t *testing.T) { test(t, shared.server.StartPgBouncer(t, newDatabase(t))) })
}

// TestFormerWriterWakes: wherever a writer was frozen, its successor goes on, and nothing is doubled.
func TestFormerWriterWakes(t *testing.T) {
	bothWays(t, func(t *testing.T, url string) {
		relayed, relay := startRelay(t, url)
		last := 0
		for _, frozenAt := range []string{"BEGIN", "COPY", "plant/a", commit} {
			former := open(t, relayed, Config{})
			isFrozen, wake, done := make(chan struct{}), make(chan struct{}), make(chan error)
			relay.Trap(tt.Text(frozenAt), func(_, server net.Conn, rest []byte) {
				close(isFrozen)
				<-wake
				server.Write(rest)
			})
			batch := tt.Numbered(last+1, last+10)
			go func() { done <- former.Write(t.Context(), batch) }()
			<-isFrozen
			tt.Deliver(t, open(t, url, Config{}), tt.Numbered(last+1, last+5))
			close(wake)
			if err := <-done; err == nil {
				wantOnce(t, url, last+10)
			}
			former.Close()
			tt.Deliver(t, open(t, url, Config{}), tt.Numbered(last+6, last+20))
			last += 20
			wantOnce(t, url, last)
		}
	})
}

func TestConnectionIsCutInCommit(t *testing.T) {
	bothWays(t, func(t *testing.T, url string) {
		relayed, relay := startRelay(t, url)
		w := open(t, relayed, Config{})
		relay.Trap(tt.Text(commit), func(client, _ net.Conn, _ []byte) { client.Close() })
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 10)), "commit")
		w = open(t, relayed, Config{})
		wantPosition(t, w, 0)

		isCommitted := make(chan struct{})
		relay.Trap(tt.Text(commit), func(_, server net.Conn, rest []byte) {
			defer close(isCommitted)
			relay.SetDown(true) // or else pgx connects again to cancel the statement, and may be in time
			defer relay.SetDown(false)
			server.Write(rest)
			for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				if rows, err := pgtest.TryQuery(url, "SELECT 1 FROM readings"); err != nil || len(rows) > 0 {
					return
				}
			}
		})
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 10)), "commit")
		<-isCommitted
		w = open(t, relayed, Config{})
		wantPosition(t, w, 10)
		tt.Deliver(t, w, tt.Numbered(1, 15))
		wantOnce(t, url, 15)
	})
}

// TestServerCrashes also shows that a commit is durable where the user's default says otherwise.
func TestServerCrashes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	server := pgtest.Start(t)
	url := server.NewDatabase(t)
	pgtest.Query(t, url, "ALTER USER shoal SET synchronous_commit = off")
	relayed, relay := startRelay(t, url)
	last := 0
	for _, crashAt := range []string{"BEGIN", "plant/a", commit} {
		w := open(t, relayed, Config{})
		wantPosition(t, w, uint64(last))
		tt.Deliver(t, w, tt.Numbered(last+1, last+100))
		last += 100
		hasCrashed := make(chan struct{})
		relay.Trap(tt.Text(crashAt), func(net.Conn, net.Conn, []byte) {
			server.Crash()
			close(hasCrashed)
		})
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(last+1, last+50)), "")
		<-hasCrashed
		server.Resume(t)
	}
	wantOnce(t, url, last)
}

// TestColumnChangesDuringABatch: values that were encoded for the former type are neither stored nor rejected.
func TestColumnChangesDuringABatch(t *testing.T) {
	url := newDatabase(t)
	relayed, relay := startRelay(t, url)
	for i, newType := range []string{"text", "jsonb"} {
		c := Config{Table: "to_" + newType}
		pgtest.Query(t, url, "CREATE TABLE "+c.Table+" (payload bytea)")
		w, batch := open(t, relayed, c), tt.Numbered(i+1, i+1)
		relay.Trap(tt.Text("COPY"), func(_, server net.Conn, rest []byte) {
			if _, err := pgtest.TryQuery(url, "ALTER TABLE "+c.Table+" ALTER payload TYPE "+newType+" USING NULL"); err != nil {
				t.Error(err)
			}
			server.Write(rest)
		})
		tt.WantError(t, w.Write(t.Context(), batch), "has changed")
		w.Close()
		tt.WantRejected(t, tt.Deliver(t, open(t, url, c), batch), nil)
		wantRows(t, url, "SELECT payload FROM "+c.Table, string(batch[0].Payload))
	}
}

func TestPositions(t *testing.T) {
	url := newDatabase(t)
	to := newTarget(t, url, Config{})
	old := tt.Open(t, to, tt.Source)
	tt.Deliver(t, old, tt.Messages(1<<63+5, "1"))

	// A new incarnation begins anew, and the old one cannot disturb it.
	restored := tt.Source
	restored.Incarnation++
	w := tt.Open(t, to, restored)
	wantPosition(t, w, 0)
	tt.Deliver(t, w, tt.Numbered(2, 3))
	tt.Deliver(t, old, tt.Messages(1<<63+5, "1"))
	tt.Deliver(t, w, tt.Numbered(2, 4))
	wantPosition(t, w, 3)
	wantOnce(t, url, 4)

	// A database that has lost commits shows it.
	pgtest.Query(t, url, "UPDATE shoal_positions SET seq = 2")
	tt.Deliver(t, w, tt.Numbered(5, 5))
	wantPosition(t, w, 2)
}
