// Package pgtest runs PostgreSQL and PgBouncer for tests. A test is skipped if the program is not
// installed; for root with CI set, it fails.
package pgtest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// Server is PostgreSQL on loopback. Its superuser is postgres, and its other user shoal. Both have
// the password targettest.Password. It does not flush, so it survives Crash but no loss of power.
type Server struct {
	// Addr stays the same over restarts.
	Addr string

	bin, dir  string
	process   *targettest.Process
	databases atomic.Int32
}

// Start runs a server until the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	s := new(Server)
	t.Cleanup(s.Close)
	s.Init(t)
	return s
}

// Init is Start for a server that several tests share. The caller calls Close.
func (s *Server) Init(t testing.TB) {
	t.Helper()
	s.bin, s.Addr = findPrograms(t), targettest.UnusedAddr(t)
	// Other users cannot enter t.TempDir, and PostgreSQL refuses to run as root.
	dir, err := os.MkdirTemp("", "shoal-pgtest")
	targettest.Must(t, err)
	s.dir = dir
	targettest.Must(t, targettest.HandOver(dir))
	s.WriteFile(t, "password", targettest.Password)
	initdb := s.command(filepath.Join(s.bin, "initdb"), "--pgdata=data", "--username=postgres", "--pwfile=password",
		"--auth=scram-sha-256", "--encoding=UTF8", "--locale=C", "--no-sync")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	s.Resume(t)
	Query(t, s.URL("postgres", "postgres"), "CREATE USER shoal PASSWORD '"+targettest.Password+"'")
}

// findPrograms returns the folder of initdb and postgres. Debian does not put it on PATH.
func findPrograms(t testing.TB) string {
	t.Helper()
	skiptest.Needs(t, "PostgreSQL")
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 {
		return filepath.Dir(found[len(found)-1])
	}
	path, err := exec.LookPath("initdb")
	if err != nil {
		targettest.Unavailable(t, "no PostgreSQL: apt-get install postgresql")
	}
	return filepath.Dir(path)
}

func (s *Server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = s.dir
	targettest.DropRoot(cmd)
	return cmd
}

// WriteFile writes a file that only the server can read, and returns its path. The server's own
// files are below "data".
func (s *Server) WriteFile(t testing.TB, name, contents string) string {
	t.Helper()
	path := filepath.Join(s.dir, name)
	targettest.Must(t, os.WriteFile(path, []byte(contents), 0o600))
	targettest.Must(t, targettest.HandOver(path))
	return path
}

// Crash stops the server at once, without a checkpoint. It recovers from its log at Resume.
func (s *Server) Crash() {
	if s.process != nil {
		s.process.Stop(syscall.SIGQUIT)
		s.process = nil
	}
}

// Resume starts the server after Crash, and waits until it accepts queries.
func (s *Server) Resume(t testing.TB) {
	t.Helper()
	host, port, _ := net.SplitHostPort(s.Addr)
	cmd := s.command(filepath.Join(s.bin, "postgres"), "-D", "data", "-h", host, "-p", port, "-k", "", "-F", "-c", "shared_buffers=32MB")
	s.process = targettest.StartProcess(t, cmd, filepath.Join(s.dir, "postgres.log"), func() error {
		_, err := TryQuery(s.URL("postgres", "postgres"), "SELECT 1")
		return err
	})
}

// Close stops the server and removes its files.
func (s *Server) Close() {
	s.Crash()
	os.RemoveAll(s.dir)
}

// URL returns the URL of a database, with the user's password.
func (s *Server) URL(user, database string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", user, targettest.Password, s.Addr, database)
}

// NewDatabase creates an empty database that the user shoal owns, and returns that user's URL.
// options are those of CREATE DATABASE.
func (s *Server) NewDatabase(t testing.TB, options ...string) string {
	t.Helper()
	name := fmt.Sprint("test", s.databases.Add(1))
	Query(t, s.URL("postgres", "postgres"), "CREATE DATABASE "+name+" OWNER shoal TEMPLATE template0 "+strings.Join(options, " "))
	return s.URL("shoal", name)
}

// StartPgBouncer runs PgBouncer in transaction mode until the test ends, and returns url with its
// address. It gives each transaction the next of its connections.
func (s *Server) StartPgBouncer(t testing.TB, url string) string {
	t.Helper()
	program := targettest.Tool(t, "pgbouncer")
	addr := targettest.UnusedAddr(t)
	_, serverPort, _ := net.SplitHostPort(s.Addr)
	_, port, _ := net.SplitHostPort(addr)
	name := "pgbouncer-" + port
	config := s.WriteFile(t, name+".ini", fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = scram-sha-256
auth_file = %s
pool_mode = transaction
server_round_robin = 1
server_reset_query_always = 1
`, serverPort, port, s.WriteFile(t, name+".users", `"shoal" "`+targettest.Password+"\"\n")))
	process := targettest.StartProcess(t, s.command(program, config), filepath.Join(s.dir, name+".log"), targettest.Listens(addr))
	t.Cleanup(func() { process.Stop(os.Kill) })
	return strings.Replace(url, s.Addr, addr, 1)
}

// Query runs statements on a new connection, and returns the rows of the last one. Columns are
// separated by "|", and a null is "NULL".
func Query(t testing.TB, url, sql string) []string {
	t.Helper()
	rows, err := TryQuery(url, sql)
	if err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
	return rows
}

// TryQuery is Query for callers that expect errors, such as those that wait for a table.
func TryQuery(url, sql string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	config, err := pgconn.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.RuntimeParams = map[string]string{"timezone": "UTC", "client_encoding": "UTF8"}
	conn, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	var rows []string
	for _, row := range results[len(results)-1].Rows {
		columns := make([]string, len(row))
		for i, column := range row {
			if columns[i] = string(column); column == nil {
				columns[i] = "NULL"
			}
		}
		rows = append(rows, strings.Join(columns, "|"))
	}
	return rows, nil
}
