//test:package slow

package postgres

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// shared is the server of the tests that do not restart it.
var shared struct {
	mu      sync.Mutex
	server  pgtest.Server
	isReady bool
}

func TestMain(m *testing.M) {
	envtest.Clear()
	defer shared.server.Close()
	m.Run()
}

func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}

// newDatabase returns the URL of an empty database.
func newDatabase(t *testing.T, options ...string) string {
	skipIfShort(t)
	t.Parallel()
	shared.mu.Lock()
	defer shared.mu.Unlock()
	if !shared.isReady {
		shared.server.Close() // what a failed start has left
		shared.server.Init(t)
		shared.isReady = true
	}
	return shared.server.NewDatabase(t, options...)
}

// newTarget returns the table "readings", unless c names another.
func newTarget(t *testing.T, url string, c Config) target.Target {
	t.Helper()
	if c.URLFile = tt.File(t, url+"\r\n"); c.Table == "" {
		c.Table = "readings"
	}
	to, err := New(c)
	tt.Must(t, err)
	return to
}

func open(t *testing.T, url string, c Config) target.Writer {
	t.Helper()
	return tt.Open(t, newTarget(t, url, c), tt.Source)
}

func wantRows(t *testing.T, url, sql string, want ...string) {
	t.Helper()
	tt.WantEqual(t, pgtest.Query(t, url, sql), want)
}

func TestDefaultTableStoresEveryPayload(t *testing.T) {
	url := newDatabase(t)
	to := newTarget(t, url, Config{})
	tt.Must(t, to.Check(t.Context()))
	wantRows(t, url, "SELECT to_regclass('readings'), to_regclass('shoal_positions')", "NULL|NULL")

	w := tt.Open(t, to, tt.Source)
	batch := tt.Hostile()
	tt.WantRejected(t, tt.Deliver(t, w, batch), nil) // with INSERT, because jsonb refuses some
	want := batch
	for _, m := range batch { // with COPY, as far as possible
		m.Seq += 100
		tt.WantRejected(t, tt.Deliver(t, w, []target.Message{m}), nil)
		want = append(want, m)
	}
	var rows []string
	for _, m := range want {
		rows = append(rows, fmt.Sprintf("%s|%s|%x|%d", m.Topic, m.Client, m.Payload, m.Received.Unix()))
	}
	wantRows(t, url, "SELECT topic, client, encode(payload, 'hex'), extract(epoch FROM time)::bigint FROM readings ORDER BY id", rows...)
	wantRows(t, url, "SELECT count(*) FROM readings WHERE convert_to(payload_text, 'UTF8') <> payload", "0")
	wantRows(t, url, "SELECT count(*) FROM readings WHERE payload_text IS NULL", "10")
	wantRows(t, url, "SELECT DISTINCT payload_json->>'temp' FROM readings WHERE payload_json ? 'temp' ORDER BY 1",
		"123456789012345678901234567890.123456789", "21.5", "22", "23")
	wantRows(t, url, "SELECT count(*) FROM readings WHERE properties->>topic = topic", "10")
}

// TestCopyTakesAllText: a mistake in COPY's escapes would only make the writer fall back to INSERT.
func TestCopyTakesAllText(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, "CREATE TABLE readings (n serial, payload text, statement text DEFAULT left(current_query(), 4))")
	payloads := []string{"", "a\rb", "a\nb", "a\tb", `\`, `\.`, `\N`, "\n\\.\n"}
	tt.Deliver(t, open(t, url, Config{}), tt.Messages(1, payloads...))
	wantRows(t, url, "SELECT payload FROM readings WHERE statement = 'COPY' ORDER BY n", payloads...)
}

func TestDatabasesThatAreNotUTF8StoreEveryPayload(t *testing.T) {
	for encoding, want := range map[string][]string{"LATIN1": {"ä|NULL", "NULL|NULL", `"\u20ac"|NULL`}, "SQL_ASCII": {"ä|NULL", "€|NULL", `"\u20ac"|NULL`}} {
		t.Run(encoding, func(t *testing.T) {
			url := newDatabase(t, "ENCODING", encoding)
			tt.WantRejected(t, tt.Deliver(t, open(t, url, Config{}), tt.Messages(1, "ä", "€", `"\u20ac"`)), nil)
			wantRows(t, url, "SELECT payload_text, payload_json FROM readings ORDER BY id", want...)
		})
	}
}

func TestColumns(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, `CREATE SCHEMA "Plant"; CREATE DOMAIN speed AS bigint; CREATE TABLE "Plant"."press; data" (n serial,
		line text, "a ""b" numeric, rpm speed, at timestamptz, ok boolean, samples real[], tags text[], motor jsonb, name jsonb, unit text, raw bytea)`)
	w := open(t, url, Config{Table: "Plant.press; data", Columns: map[string]string{
		"line": "topic.2", `a "b`: "json.temp", "rpm": "json.motor.rpm", "at": "json.at", "ok": "json.ok", "samples": "json.samples",
		"tags": "json.tags", "motor": "json.motor", "name": "json.name", "unit": "property.unit", "raw": "correlation-data",
	}})
	batch := tt.Messages(1,
		`{"temp": 12345678901234567890.123456789, "motor": {"rpm": 9007199254740993}, "at": 1700000000250, "ok": true,
			"samples": [1.5, null], "tags": ["a,\"b\\", "NULL"], "name": "x"}`,
		`{"temp": "21.5", "motor": {"rpm": 1.5e3}, "at": "2024-01-31T12:00:00+01:00", "name": 1}`,
		`{"at": "20240131"}`)
	batch[0].UserProperties, batch[0].CorrelationData = []target.Property{{Name: "unit", Value: ""}}, []byte{0, 255}
	tt.WantRejected(t, tt.Deliver(t, w, batch), nil)
	wantRows(t, url, `SELECT line, "a ""b", rpm, ok, samples, tags, motor, name, unit, raw FROM "Plant"."press; data" ORDER BY n`,
		`a|12345678901234567890.123456789|9007199254740993|t|{1.5,NULL}|{"a,\"b\\","NULL"}|{"rpm": 9007199254740993}|"x"||\x00ff`,
		`a|21.5|1500|NULL|NULL|NULL|{"rpm": 1500}|1|NULL|NULL`,
		`a|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL|NULL`)
	wantRows(t, url, `SELECT at FROM "Plant"."press; data" WHERE n < 3 ORDER BY n`, "2023-11-14 22:13:20.25+00", "2024-01-31 11:00:00+00")
	wantRows(t, url, `SELECT extract(year FROM at) FROM "Plant"."press; data" WHERE n = 3`, "2024")
	wantRows(t, url, `SELECT seq FROM "Plant".shoal_positions`, "3")
}

func TestHostileMessagesAreStoredOrRejected(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, "CREATE TABLE readings (n serial, topic text, temp numeric, document jsonb)")
	w := open(t, url, Config{Columns: map[string]string{"topic": "topic", "temp": "json.temp", "document": "payload"}})
	batch := tt.Hostile()
	rejected := tt.Deliver(t, w, batch)
	var want []string
	for _, m := range batch {
		if rejected[m.Seq] == "" {
			want = append(want, m.Topic)
		}
	}
	wantRows(t, url, "SELECT topic FROM readings ORDER BY n", want...)
	wantRows(t, url, "SELECT temp FROM readings WHERE temp > 0 ORDER BY n", "21.5", "123456789012345678901234567890.123456789", "22", "23", "23", "23", "23", "23")
}

// TestConstraintsAndTriggers: one Write finds all rejections, directly and through PgBouncer.
func TestConstraintsAndTriggers(t *testing.T) {
	for _, way := range []string{"direct", "pgbouncer"} {
		t.Run(way, func(t *testing.T) {
			url := newDatabase(t)
			pgtest.Query(t, url, `CREATE TABLE presses (name text PRIMARY KEY); INSERT INTO presses VALUES ('p1');
				CREATE TABLE readings (id serial, n int NOT NULL UNIQUE CHECK (n >= 0), press varchar(2) REFERENCES presses DEFERRABLE INITIALLY DEFERRED,
					words tsvector, filled text NOT NULL);
				CREATE TABLE audit (n int);
				CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
					INSERT INTO audit VALUES (NEW.n);
					IF NEW.n = 13 THEN RAISE 'unlucky'; END IF;
					IF NEW.n = 14 THEN RAISE 'own code' USING ERRCODE = 'U0001'; END IF;
					IF NEW.n = 15 THEN RAISE 'try later' USING ERRCODE = 'serialization_failure'; END IF;
					RAISE NOTICE 'seen'; NEW.filled = 'yes'; RETURN NEW;
				END $$;
				CREATE TRIGGER audit BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION audit()`)
			if way == "pgbouncer" {
				url = shared.server.StartPgBouncer(t, url)
			}
			w := open(t, url, Config{Columns: map[string]string{"n": "json.n", "press": "json.press", "words": "json.words"}})
			tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(1, `{"n": 1, "press": "p1"}`, `{"n": 1}`, `{}`, `{"n": -1}`, `{"n": 2}`, `{"n": "x"}`,
				`{"n": 13}`, `{"n": 3, "press": "p2"}`, `{"n": 3, "press": "p1x"}`, `{"n": 3, "words": "'"}`, `broken`, `{"n": 3, "press": "\u0000"}`, `{"n": 3}`)),
				map[uint64]string{2: "already exists", 3: "not-null", 4: "check constraint", 6: `integer: "x"`, 7: "unlucky", 8: "foreign key",
					9: "too long", 10: "tsvector", 11: "not JSON", 12: "zero byte"})
			tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(20, `{"n": 4, "press": "p2"}`)), map[uint64]string{20: "foreign key"})
			tt.WantRejected(t, tt.Deliver(t, w, tt.Messages(21, `{"n": 14}`)), map[uint64]string{21: "own code"})

			bad := tt.Messages(100, strings.Fields(strings.Repeat(`{"n":-1} `, 2500))...)
			if rejected := tt.Deliver(t, w, bad); len(rejected) != len(bad) {
				t.Errorf("%d of %d bad messages are rejected", len(rejected), len(bad))
			}
			tt.WantError(t, w.Write(t.Context(), tt.Messages(5000, `{"n": -1}`, `{"n": 15}`, `{"n": 16}`)), "try later")
			wantRows(t, url, "SELECT n FROM readings ORDER BY id", "1", "2", "3")
			wantRows(t, url, "SELECT n FROM audit ORDER BY n", "1", "2", "3")
		})
	}
}

// TestTypeOfAnExtension: a bad value is rejected, also if its type calls that an internal error.
func TestTypeOfAnExtension(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, "CREATE EXTENSION hstore; CREATE TABLE readings (n serial, payload hstore)")
	tt.WantRejected(t, tt.Deliver(t, open(t, url, Config{}), tt.Messages(1, "a=>1", "broken", "a=>2")), map[uint64]string{2: "end of string"})
	wantRows(t, url, "SELECT payload->'a' FROM readings ORDER BY n", "1", "2")
}

func TestPartitions(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, `CREATE TABLE readings (time timestamptz, line text, payload text) PARTITION BY LIST (lower(line));
		CREATE TABLE a PARTITION OF readings FOR VALUES IN ('a') PARTITION BY RANGE (time)`)
	c := Config{Columns: map[string]string{"time": "received", "line": "topic.2", "payload": "payload"}}
	batch := tt.Numbered(1, 3)
	batch[1].Topic = "plant/b"
	// All new messages need the partition of today, but only one needs that of line b.
	w := open(t, url, c)
	tt.WantError(t, w.Write(t.Context(), batch), "create the partition")
	w.Close()
	pgtest.Query(t, url, "CREATE TABLE today PARTITION OF a FOR VALUES FROM ('2000-01-01') TO (MAXVALUE)")
	tt.WantRejected(t, tt.Deliver(t, open(t, url, c), batch), map[uint64]string{2: "no partition"})
	wantRows(t, url, "SELECT payload FROM today", "1", "3")
}

func TestViewsAndRowLevelSecurity(t *testing.T) {
	url := newDatabase(t)
	pgtest.Query(t, url, `CREATE TABLE readings (topic text, payload int); CREATE VIEW shown AS SELECT * FROM readings;
		ALTER TABLE readings ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY odd ON readings USING (payload % 2 = 1)`)
	tt.WantRejected(t, tt.Deliver(t, open(t, url, Config{}), tt.Numbered(1, 3)), map[uint64]string{2: "row-level security"})
	tt.WantRejected(t, tt.Deliver(t, open(t, url, Config{Table: "shown"}), tt.Numbered(4, 5)), map[uint64]string{4: "row-level security"})
	wantRows(t, url, "SELECT payload FROM readings", "1", "3", "5")
}

// TestFaultsOfTheTableAreNoRejections: Check, Open and a running writer name them.
func TestFaultsOfTheTableAreNoRejections(t *testing.T) {
	url := newDatabase(t)
	for i, tc := range []struct{ change, want string }{
		{"DROP TABLE %s", "does not exist; create it"},
		{"ALTER TABLE %s RENAME n TO m", `has no column "n"; it has time, m`},
		{"ALTER TABLE %s ADD more int NOT NULL", `"more" of table "t2" is NOT NULL`},
		{"ALTER TABLE %s ALTER time TYPE bigint USING 0", "want timestamptz"},
		{"REVOKE INSERT ON %s FROM shoal", "grant INSERT"},
		{"REVOKE UPDATE ON shoal_positions FROM shoal -- %s", "shoal_positions"},
	} {
		table := fmt.Sprint("t", i)
		pgtest.Query(t, url, "CREATE TABLE "+table+" (time timestamptz, n int)")
		to := newTarget(t, url, Config{Table: table, Columns: map[string]string{"time": "received", "n": "payload"}})
		w := tt.Open(t, to, tt.Source)
		pgtest.Query(t, url, fmt.Sprintf(tc.change, table))
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 2)), tc.want)
		w.Close()
		tt.WantError(t, to.Check(t.Context()), tc.want)
		_, err := to.Open(t.Context(), tt.Source)
		tt.WantError(t, err, tc.want)
	}
	pgtest.Query(t, url, `DROP TABLE shoal_positions; CREATE TABLE full_up (id smallint GENERATED ALWAYS AS IDENTITY (START 32767), payload text);
		CREATE TABLE broken (payload text); CREATE FUNCTION broken() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN DELETE FROM gone; END';
		CREATE TRIGGER broken BEFORE INSERT ON broken FOR EACH ROW EXECUTE FUNCTION broken()`)
	for table, want := range map[string]string{"full_up": "maximum value", "broken": `"gone" does not exist`} {
		w := open(t, url, Config{Table: table})
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 3)), want)
		w.Close()
	}
	tt.WantError(t, newTarget(t, url, Config{Table: "t1"}).Check(t.Context()), `no column "payload"`)
	tt.WantError(t, newTarget(t, url, Config{Table: "nowhere.t"}).Check(t.Context()), "schema")
	tt.WantError(t, newTarget(t, shared.server.URL("shoal", "postgres"), Config{Table: "information_schema.t"}).Check(t.Context()), "grant CREATE")
	tt.WantError(t, newTarget(t, url+"&default_transaction_read_only=on", Config{}).Check(t.Context()), "read-only")
}

// TestErrorsQuoteNoMessage: a trigger can put a row into any error.
func TestErrorsQuoteNoMessage(t *testing.T) {
	url := newDatabase(t)
	for code, body := range map[string]string{
		"40001": "RAISE 'later: %', NEW.payload USING ERRCODE = '40001'",
		"42P01": "EXECUTE format('DELETE FROM %I', NEW.payload)",
	} {
		pgtest.Query(t, url, fmt.Sprintf(`CREATE TABLE "%s" (payload text); CREATE FUNCTION "%[1]s"() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN %s; END $$;
			CREATE TRIGGER fail BEFORE INSERT ON "%[1]s" FOR EACH ROW EXECUTE FUNCTION "%[1]s"()`, code, body))
		w := open(t, url, Config{Table: code})
		tt.WantQuoted(t, w.Write(t.Context(), tt.Messages(1, tt.Private)), "SQLSTATE "+code)
		w.Close()
	}
}

func TestColumnChangesItsType(t *testing.T) {
	url := newDatabase(t)
	w := open(t, url, Config{})
	tt.Deliver(t, w, tt.Numbered(1, 1))
	pgtest.Query(t, url, "ALTER TABLE readings ALTER payload TYPE text USING payload_text")
	tt.Deliver(t, w, tt.Numbered(2, 2))
	wantRows(t, url, "SELECT payload FROM readings ORDER BY id", "1", "2")
}

func TestConnectorsCreateTablesTogether(t *testing.T) {
	url := newDatabase(t)
	to := newTarget(t, url, Config{})
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() {
			w, err := to.Open(t.Context(), target.Source{Cluster: "c", Connector: fmt.Sprint(i)})
			if err == nil {
				defer w.Close()
				err = w.Write(t.Context(), tt.Numbered(1, 2))
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	wantRows(t, url, "SELECT count(*) FROM readings", "12")
}

func TestLogin(t *testing.T) {
	url := newDatabase(t)
	public := strings.Replace(url, ":"+tt.Password, "", 1)
	to, err := New(Config{URL: public, PasswordFile: tt.File(t, "\ufeff"+tt.Password+"\r\n"), Table: "readings"})
	tt.Must(t, err)
	tt.Must(t, to.Check(t.Context()))
	for _, good := range []string{"DATABASE_URL='" + url + "'", "jdbc:" + strings.Replace(url, "postgres:", "postgresql:", 1), strings.TrimSuffix(url, "?sslmode=disable")} {
		tt.Must(t, newTarget(t, good, Config{}).Check(t.Context()))
	}
	withPassword := func(password string) string { return strings.Replace(url, tt.Password, password, 1) }
	for wrong, want := range map[string]string{
		withPassword(tt.Password + "x"):                               "password authentication failed",
		withPassword("a@" + tt.Password):                              "%40",
		withPassword("1/" + tt.Password):                              "%2F",
		withPassword(tt.Password + "%zz"):                             "%25",
		tt.Password:                                                   "want postgres://",
		url + "x":                                                     "sslmode is invalid",
		strings.Replace(url, "/test", "/none", 1):                     "does not exist",
		strings.Replace(url, shared.server.Addr, tt.UnusedAddr(t), 1): "refused",
	} {
		tt.WantError(t, newTarget(t, wrong, Config{}).Check(t.Context()), want)
	}
	// The keys for TLS never fall back to a connection without it.
	files, _ := tt.Certificates(t)
	tt.WantError(t, newTarget(t, strings.Replace(url, "disable", "prefer", 1), Config{TLS: files}).Check(t.Context()), "TLS")
}

// TestPasswordsBeyondASCII: a password works as it does for psql, which prepares it with SASLprep.
func TestPasswordsBeyondASCII(t *testing.T) {
	url := newDatabase(t)
	for _, password := range []string{"5µm-thick", "m²-ﬁne", "pässwort", "no\u00a0break", "sun-🌞-µ"} {
		pgtest.Query(t, shared.server.URL("postgres", "postgres"), "DROP USER IF EXISTS micro; CREATE USER micro PASSWORD '"+password+"'")
		conn, err := connect(t.Context(), &Config{URL: strings.Replace(url, "shoal:"+tt.Password, "micro", 1), PasswordFile: tt.File(t, password)})
		if err != nil {
			t.Errorf("%s: %v", password, err)
			continue
		}
		disconnect(conn)
	}
}

func TestTLS(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	server := pgtest.Start(t)
	url := strings.Replace(server.NewDatabase(t), ":"+tt.Password, "", 1)
	files, _ := tt.Certificates(t)
	for name, path := range map[string]string{"root.crt": files.CA, "server.crt": files.Cert, "server.key": files.Key} {
		data, err := os.ReadFile(path)
		tt.Must(t, err)
		server.WriteFile(t, "data/"+name, string(data))
	}
	server.WriteFile(t, "data/postgresql.auto.conf", "ssl = on\nssl_ca_file = 'root.crt'\n")
	server.WriteFile(t, "data/pg_hba.conf", "host all postgres all scram-sha-256\nhostssl all shoal all cert\n")
	server.Crash()
	server.Resume(t)

	tt.Deliver(t, open(t, url, Config{TLS: files}), tt.Numbered(1, 2))
	inURL := strings.Replace(url, "disable", fmt.Sprintf("verify-full&sslrootcert=%s&sslcert=%s&sslkey=%s", files.CA, files.Cert, files.Key), 1)
	wantRows(t, inURL, "SELECT count(*) FROM readings", "2")
	tt.Must(t, newTarget(t, inURL, Config{}).Check(t.Context()))
	tt.WantError(t, newTarget(t, url, Config{TLS: credential.TLS{CA: files.CA}}).Check(t.Context()), "client certificate")
	stored := map[string]string{"url": url}
	for _, path := range []string{files.CA, files.Cert, files.Key} {
		data, err := os.ReadFile(path)
		tt.Must(t, err)
		stored[path] = string(data)
	}
	to, err := New(Config{URLFile: "url", Table: "readings", TLS: files, Stored: credential.Store(stored)})
	tt.Must(t, err)
	tt.Must(t, to.Check(t.Context()))
	delete(stored, files.Key) // the disk still has it
	tt.WantError(t, to.Check(t.Context()), "contents are missing")
	other, _ := tt.Certificates(t)
	tt.WantError(t, newTarget(t, url, Config{TLS: other}).Check(t.Context()), "unknown authority")
}

func TestOldServerIsNamed(t *testing.T) {
	tt.WantError(t, checkVersion("9.6.24"), "PostgreSQL 9; want 14 or later")
	tt.WantError(t, checkVersion("11.5 (Debian 11.5-1)"), "PostgreSQL 11; want 14 or later")
	for _, version := range []string{"12.3", "19beta1", ""} {
		tt.Must(t, checkVersion(version))
	}
}

func TestValidate(t *testing.T) {
	for want, c := range map[string]Config{
		"url-file: is missing":           {Table: "t"},
		"set only one":                   {URL: "postgres://h/d", URLFile: "f", Table: "t"},
		"url-file: want the name":        {URLFile: "postgres://u:" + tt.Password + "@h/d", Table: "t"},
		"url: has a password":            {URL: "postgres://u:" + tt.Password + "@h/d", Table: "t"},
		"put it into password-file":      {URL: "host=h password=" + tt.Password, Table: "t"},
		"url: want postgres://":          {URL: "mysql://h/d", Table: "t"},
		"table: is missing":              {URLFile: "f"},
		"want table or schema.table":     {URLFile: "f", Table: "a.b.c"},
		"1 to 63 bytes":                  {URLFile: "f", Table: strings.Repeat("t", 64)},
		"want different tables":          {URLFile: "f", Table: "a.shoal_positions"},
		`columns: line: "topic.0": want`: {URLFile: "f", Table: "t", Columns: map[string]string{"line": "topic.0"}},
		"cert and key":                   {URLFile: "f", Table: "t", TLS: credential.TLS{Cert: "c"}},
	} {
		tt.WantError(t, c.Validate(), want)
	}
}

// BenchmarkEncode measures Shoal's share of a row of the default table.
func BenchmarkEncode(b *testing.B) {
	l := &layout{mapping: new(mapping.Mapping), columns: append([]column{}, defaultColumns...)}
	for name, e := range map[string]encoding{"time": asTime, "qos": asInteger, "properties": asJSON, "payload": asBytes, "payload_json": asJSON} {
		l.column(name).encoding = e
	}
	batch := tt.Messages(1, strings.Fields(strings.Repeat(`{"temp":21.5,"motor":{"rpm":1500},"state":"running"} `, 500))...)
	for b.Loop() {
		entries, _, _ := l.encode(tt.Source, batch)
		l.copyData(entries)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(batch)), "ns/message")
}
