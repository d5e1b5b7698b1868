package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestConnectorInOneCommand: one command leads to rows in PostgreSQL, also after a kill. The node's own password is not used.
func TestConnectorInOneCommand(t *testing.T) {
	skipIfShort(t)
	db, c := startDatabase(t), newCluster(t, 1, 1)
	t.Setenv("PGPASSWORD", tt.Password)
	n := c.serve().nodes[0]
	withoutPassword := strings.Replace(db.url, ":"+tt.Password, "", 1)
	out, err := exec.Command(program, "connector", "add", "archive", "--topic=plant/#", "--postgres="+withoutPassword, "--http-addr="+n.http).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "password authentication failed") {
		t.Fatalf("without a password: %v\n%s", err, out)
	}
	n.shoal("connector", "add", "archive", "--topic=plant/#", "--postgres="+db.url)
	publishAll(t, c, 1, "1", "2")
	db.awaitPayloads("archive", "1", "2")

	n.kill()
	c.serve()
	publishAll(t, c, 1, "3")
	db.awaitPayloads("archive", "1", "2", "3")
	pgtest.Query(t, db.url, "CREATE TABLE own (id bigserial, payload_text text)")
	n.shoal("connector", "edit", "archive", "--table=own", "--set=postgres.columns.payload_text=json.temp")
	publishAll(t, c, 1, `{"temp": 21.5}`)
	db.awaitPayloads("own", "21.5")
	if log := n.tail(1 << 20); strings.Contains(log, tt.Password) {
		t.Errorf("the log has the password:\n%s", log)
	}
}
