package postgres

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

func listConfig(table, onConflict string) Config {
	return Config{
		Table: table, PositionTable: table + "_positions", OnConflict: onConflict, Payload: mapping.Options{Each: "json.values"},
		Columns: map[string]string{"time": "json.timestamp", "tag": "item.id", "value": "item.v"},
	}
}

// list returns a payload with an item for each "id=v".
func list(timestamp int, items ...string) string {
	for i, item := range items {
		id, v, _ := strings.Cut(item, "=")
		items[i] = fmt.Sprintf(`{"id": %q, "v": %s}`, id, v)
	}
	return fmt.Sprintf(`{"timestamp": %d, "values": [%s]}`, timestamp, strings.Join(items, ","))
}

func TestListGivesAllRowsOrNone(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, "CREATE TABLE readings (n serial, time timestamptz, tag text, value float8 CHECK (value >= 0), UNIQUE (time, tag))")
	w := open(t, url, listConfig("readings", ""))
	batch := tt.Messages(1, tt.List, list(1, "a=1", "b=-1"), list(1, "a=2"), list(2, "a=3", `b="3,5"`), list(3, "a=4", "a=5"), list(4))
	tt.WantRejected(t, tt.Deliver(t, w, batch), map[uint64]string{2: "check constraint", 4: `item 1: column "value"`, 5: "already exists"})
	tt.WantRejected(t, tt.Deliver(t, w, batch), nil)
	wantRows(t, url, "SELECT extract(epoch FROM time)::bigint, tag, value FROM readings ORDER BY n", "1798400000|press.temp|21.5", "1798400000|press.rpm|900", "1|a|2")
	wantRows(t, url, "SELECT seq FROM readings_positions", "6")
}

func TestConflicts(t *testing.T) {
	direct := newDatabase(t)
	url := shared.server.StartPgBouncer(t, direct)
	var payloads []string
	for i := range 150 {
		payloads = append(payloads, list(i, fmt.Sprint("1=", i), fmt.Sprint("2=", i)))
	}
	// 01 is the same key as 1.
	payloads = append(payloads, list(200, "1=200", "01=201"), list(300, "3=1", "2=-1"), list(5, "2=5"))
	for table, want := range map[string][]string{"ignore": {"1|0", "2|0"}, "update": {"1|201", "2|5"}, "newer": {"1|201", "2|149"}} {
		pgtest.Query(t, direct, `CREATE TABLE "`+table+`" (n serial PRIMARY KEY, time timestamptz, tag int, value float8 CHECK (value >= 0), UNIQUE (tag) INCLUDE (time))`)
		c := listConfig(table, table)
		if table == "newer" {
			c.OnConflict, c.UpdateIfNewer = "update", "time"
		}
		tt.WantRejected(t, tt.Deliver(t, open(t, url, c), tt.Messages(1, payloads...)), map[uint64]string{152: "check constraint"})
		wantRows(t, direct, `SELECT tag, value FROM "`+table+`" ORDER BY tag`, want...)
	}

	pgtest.Query(t, direct, `CREATE TABLE loose (time timestamptz, tag int, value float8); CREATE UNIQUE INDEX ON newer (time); REVOKE UPDATE ON "update" FROM shoal`)
	for table, want := range map[string]string{"loose": "no primary key", "newer": "choose one", "update": "grant SELECT", "none": "create it with the key"} {
		tt.WantError(t, newTarget(t, url, listConfig(table, "update")).Check(t.Context()), want)
	}
	c := listConfig("newer", "ignore")
	c.ConflictColumns = []string{"value"}
	tt.WantError(t, newTarget(t, url, c).Check(t.Context()), `on exactly "value"`)
}

// TestRepeatsCostFewStatements: with ignore they cost no second attempt, and otherwise only their groups go one by one.
func TestRepeatsCostFewStatements(t *testing.T) {
	url := newDatabase(t)
	batch := tt.Numbered(1, 2000)
	batch[1500].Payload = []byte("1")
	for table, c := range map[string]Config{"ignored": {OnConflict: "ignore"}, "aside": {}, "delivered": {Codes: &target.Codes{Delivered: []string{"23505"}}}} {
		pgtest.Query(t, url, fmt.Sprintf(`CREATE TABLE %s (payload int UNIQUE); CREATE SEQUENCE %[1]s_count;
			CREATE FUNCTION %[1]s() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('%[1]s_count'); RETURN NULL; END $$;
			CREATE TRIGGER count BEFORE INSERT ON %[1]s EXECUTE FUNCTION %[1]s()`, table))
		c.Table, c.PositionTable = table, table+"_positions"
		if rejected := tt.Deliver(t, open(t, url, c), batch); (len(rejected) == 1) != (table == "aside") {
			t.Errorf("%s: %v", table, rejected)
		}
		most := map[bool]int{true: 32, false: 100}[table == "ignored"]
		wantRows(t, url, fmt.Sprintf("SELECT count(*), (SELECT last_value <= %d FROM %s_count) FROM %[2]s", most, table), "1999|t")
	}
}

func TestTimesAndNumbers(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, "CREATE TABLE readings (n serial, at timestamptz, local timestamp, temp numeric, rpm int, note text)")
	c := Config{Columns: map[string]string{"at": "json.at", "local": "json.at", "temp": "json.temp", "rpm": "json.rpm", "note": "json.temp"}}
	payloads := []string{`{"at": "05.12.2026 08:15:00"}`, `{"temp": "21,5", "rpm": "1.500,0"}`}
	tt.WantRejected(t, tt.Deliver(t, open(t, url, c), tt.Messages(1, payloads...)), map[uint64]string{1: "set time-format", 2: "set decimal-comma"})
	c.Payload = mapping.Options{TimeFormat: "%d.%m.%Y %H:%M:%S", TimeZone: "Europe/Berlin", DecimalComma: true}
	tt.WantRejected(t, tt.Deliver(t, open(t, url, c), tt.Messages(3, payloads...)), nil)
	wantRows(t, url, "SELECT at, local, temp, rpm, note FROM readings ORDER BY n", "2026-12-05 07:15:00+00|2026-12-05 08:15:00|NULL|NULL|NULL", "NULL|NULL|21.5|1500|21,5")
}

// TestTriggerOfTheDefaultTable: a trigger never gets a null in place of a value on which it fails. An error that may or
// may not be the fault of a row names its message, and codes decides.
func TestTriggerOfTheDefaultTable(t *testing.T) {
	url := newDatabase(t)
	w := open(t, url, Config{})
	pgtest.Query(t, url, `CREATE FUNCTION copy() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		PERFORM (SELECT generate_series(1, (NEW.payload_json->>'n')::numeric)); RETURN NEW; END $$;
		CREATE TRIGGER copy BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION copy()`)
	tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(1, `{"n": 1}`, `{"n": "21,5"}`, `"\u0000"`)), map[uint64]string{2: `"21,5"`})
	wantRows(t, url, "SELECT payload_json FROM readings ORDER BY id", `{"n": 1}`, "NULL")

	batch := tt.Numbered(10, 210)
	for payload, codes := range map[string]*target.Codes{`{"n": 2}`: nil, `{"n": "x"}`: {Retry: []string{"22xxx"}}} {
		batch[90].Payload = []byte(payload)
		w = open(t, url, Config{Codes: codes})
		err := w.Write(t.Context(), batch)
		if failure, ok := errors.AsType[*target.Failure](err); !ok || failure.Seq != 100 || !failure.IsSuspect {
			t.Errorf("%s: %#v", payload, err)
		}
		w.Close()
	}
	batch[90].Payload = []byte(`{"n": 2}`)
	w = open(t, url, Config{Codes: &target.Codes{SetAside: []string{"21000"}}})
	tt.WantRejected(t, tt.Deliver(t, w, batch), map[uint64]string{100: "SQLSTATE 21000"})
	wantRows(t, url, "SELECT count(*) FROM readings", "202")

	tt.Must(t, w.(target.Pinger).Ping(t.Context()))
	pgtest.Query(t, url, "UPDATE shoal_positions SET seq = seq - 1")
	tt.WantError(t, w.(target.Pinger).Ping(t.Context()), "has fallen")
	pgtest.Query(t, url, "DROP TABLE readings")
	tt.WantError(t, w.(target.Pinger).Ping(t.Context()), "is gone")
}

func TestPreview(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, "CREATE TABLE readings (time timestamptz NOT NULL, tag varchar(10), value numeric(5, 2))")
	for _, tc := range []struct{ table, payload, want string }{
		{"readings", tt.List, "press.temp|2026-12-27 19:33:20+00|21.50|press.rpm|2026-12-27 19:33:20+00|900.00|"},
		{"readings", list(1, "a=1", "far too long=1"), "value too long"},
		{"readings", `{"values": [{}]}`, "NOT NULL, and json.timestamp has no value"},
		{"missing", list(1, "a=1"), `a|1|1|table "missing" does not exist`},
	} {
		p := newTarget(t, url+"&timezone=UTC", listConfig(tc.table, "")).(target.Previewer).Preview(t.Context(), &tt.Messages(0, tc.payload)[0])
		got := ""
		for _, row := range p.Rows {
			got += *row[0] + "|" + *row[1] + "|" + *row[2] + "|"
		}
		if got += p.Rejection + p.Failure; !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s", tc.payload, got)
		}
	}
	wantRows(t, url, "SELECT count(*), to_regclass('readings_positions') FROM readings", "0|NULL")
}

func TestParametersOfLibpq(t *testing.T) {
	url := newDatabase(t)
	open(t, url+"&keepalives=1&keepalives_idle=30&keepalives_interval=10&keepalives_count=5&tcp_user_timeout=9000&gssencmode=disable&sslcompression=0"+
		"&load_balance_hosts=random&ssl_min_protocol_version=TLSv1.3&fallback_application_name=plant&connect_timeout=30&options=-c%20work_mem%3D8MB", Config{})
	wantRows(t, url, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'plant' AND datname = current_database()", "1")
	for parameter, want := range map[string]string{"keepalives_idle=30s": "keepalives_idle: want", "gssencmode=require": "no GSSAPI", "sslcrl=a": "sslcrl", "hostaddr=db": "IP address"} {
		tt.WantError(t, newTarget(t, url+"&"+parameter, Config{}).Check(t.Context()), want)
	}
	keepAlive, err := parameters{"keepalives_idle": "30", "keepalives_count": "5"}.takeKeepAlive()
	if err != nil || keepAlive != (net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Count: 5}) {
		t.Error(keepAlive, err)
	}
	config, err := settings(&Config{URL: "postgres://localhost/d?hostaddr=127.0.0.2&requiressl=1"})
	tt.Must(t, err)
	addresses, _ := config.LookupFunc(t.Context(), "localhost")
	if tt.WantEqual(t, addresses, []string{"127.0.0.2"}); config.TLSConfig == nil || len(config.Fallbacks) > 0 {
		t.Error("requiressl allows a connection without TLS")
	}
}
