package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

func TestRefusedLoginShowsNoPassword(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	tt.Must(t, err)
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			server := pgproto3.NewBackend(conn, conn)
			server.ReceiveStartupMessage()
			server.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28P01", Message: "wrong password " + tt.Password})
			server.Flush()
			conn.Close()
		}
	}()
	to := newTarget(t, fmt.Sprintf("postgres://shoal:%s@%s/db?sslmode=disable", tt.Password, l.Addr()), Config{})
	tt.WantError(t, to.Check(t.Context()), "wrong password ***")
}

func TestErrorsOfRowsShowNoPassword(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, `CREATE TABLE readings (payload text);
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not with `+tt.Password+`' USING ERRCODE = NEW.payload; END $$;
CREATE TRIGGER refuse BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION refuse()`)
	w := open(t, url, Config{})
	tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(1, "22000")), map[uint64]string{1: "not with ***"})
	tt.WantError(t, w.Write(t.Context(), tt.Messages(2, "53000")), "not with ***")
}

// TestCallLastsWhileBytesMove: the server takes 1 kB/s, or stops halfway.
func TestCallLastsWhileBytesMove(t *testing.T) {
	const size = 1_000_000
	for _, taken := range []int{size, size / 2} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer far.Close()
			config, err := pgconn.ParseConfig("host=127.0.0.1 user=shoal sslmode=disable")
			tt.Must(t, err)
			config.DialFunc = func(context.Context, string, string) (net.Conn, error) { return near, nil }
			go func() {
				server := pgproto3.NewBackend(far, far)
				server.ReceiveStartupMessage()
				server.Send(&pgproto3.AuthenticationOk{})
				server.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
				server.Flush()
				for range taken / 1000 {
					time.Sleep(time.Second)
					io.CopyN(io.Discard, far, 1000)
				}
				if taken == size {
					server.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
					server.Flush()
				}
			}()
			l := newLink(config)
			conn, err := pgconn.ConnectConfig(t.Context(), config)
			tt.Must(t, err)
			conn.CustomData()[linkKey] = l
			err = call(t.Context(), conn, func(ctx context.Context) error { return conn.Exec(ctx, strings.Repeat(" ", size-6)).Close() })
			if (err == nil) != (taken == size) || err != nil && !errors.Is(err, target.ErrNoAnswer) {
				t.Errorf("the server takes %d bytes: %v", taken, err)
			}
			near.Close()
			time.Sleep(time.Minute) // for the end of pgconn's goroutines
		})
	}
}

func TestReopenCreatesNothing(t *testing.T) {
	url := newDatabase(t)
	to := newTarget(t, url, Config{})
	reopen := func() error {
		w, err := to.(target.Reopener).Reopen(t.Context(), tt.Source)
		if err == nil {
			w.Close()
		}
		return err
	}
	restore, err := pgconn.Connect(t.Context(), url+"&application_name=pg_restore")
	tt.Must(t, err)
	defer disconnect(restore)
	for _, table := range []string{"shoal_positions", "readings"} {
		tt.Open(t, to, tt.Source)
		tt.Must(t, reopen()) // pg_restore works on other tables
		pgtest.Query(t, url, "DROP TABLE "+table)
		tt.WantError(t, reopen(), table+`" has vanished`)
	}
	pgtest.Query(t, url, "CREATE TABLE readings (payload text)")
	tt.WantError(t, reopen(), "pg_restore may be filling")
}

func TestNoticesNameWhatIsNotStored(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, `CREATE UNLOGGED TABLE readings (payload bytea, payload_json jsonb);
CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN CASE WHEN NEW.payload <> '2' THEN NEW END; END $$;
CREATE TRIGGER skip BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION skip()`)
	w := open(t, url, Config{}).(*writer)
	for i, x := range [][2]string{{"1", "unlogged"}, {"2", "a trigger"}, {`"\u0000"`, "payload_json is null"}} {
		tt.Deliver(t, w, tt.Messages(uint64(i+1), x[0]))
		if got := slices.Concat(w.Notices(), w.database.Mapping().Notices()); len(got) != i+1 || !strings.Contains(got[i].Text, x[1]) {
			t.Errorf("after %s: %v", x[0], got)
		}
	}
}
