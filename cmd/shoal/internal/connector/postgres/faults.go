package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// SQLSTATEs, and their classes of two characters.
const (
	notSupported       = "0A"
	dataException      = "22"
	sequenceExhausted  = "2200H"
	constraintViolated = "23"
	uniqueViolation    = "23505"
	syntaxOrAccess     = "42"
	noPrivilege        = "42501"
	noSuchIndex        = "42P10"
	duplicateObject    = "42710"
	duplicateTable     = "42P07"
	limitExceeded      = "54"
	lockNotAvailable   = "55P03"
	queryCanceled      = "57014"
	raisedByFunction   = "P0"
	internalError      = "XX000"
)

// passingFaults are the classes for connections, conflicts, resources, locks, operators and the system.
var passingFaults = []string{"08", "40", "53", "55", "57", "58"}

// unclearFaults have many causes. Some types, such as tsvector and hstore, answer a bad value with them.
var unclearFaults = []string{notSupported, syntaxOrAccess, internalError}

// isFaultOfRow reports whether the server refuses a row for its values.
func isFaultOfRow(err error) bool {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok || answer.Code == sequenceExhausted:
		return false
	case answer.Routine == "ExecWithCheckOptions": // a policy of the table, or the condition of a view
		return true
	case answer.Routine == "exec_stmt_raise": // a trigger may choose any code
		return !hasCode(err, passingFaults...)
	case hasCode(err, unclearFaults...):
		return strings.Contains(answer.Where, "unnamed portal parameter")
	}
	return hasCode(err, dataException, constraintViolated, limitExceeded, raisedByFunction)
}

// verdict says what an error means for the message whose row has caused it.
func (d *database) verdict(err error) target.Verdict {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || answer.SeverityUnlocalized != "ERROR" { // the connection ends
		return target.Retry
	}
	if isFaultOfRow(err) {
		return cmp.Or(d.Config.Codes.Lookup(answer.Code), target.SetAside)
	}
	return cmp.Or(d.Config.Codes.Lookup(answer.Code), target.Retry)
}

// isSuspect reports whether one row may have caused an error, so that the server would take others.
func isSuspect(err error) bool {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	return ok && answer.SeverityUnlocalized == "ERROR" &&
		(isRaised(answer) || !hasCode(err, passingFaults...) && !hasCode(err, faultsOfServer...) && answer.Code != sequenceExhausted)
}

// isRaised reports whether a function has chosen the code. The source files of all procedural languages begin with "pl".
func isRaised(answer *pgconn.PgError) bool { return strings.HasPrefix(answer.File, "pl") }

// faultsOfServer are the codes and classes whose messages describe the server, and never a row: connections,
// transactions, conflicts, resources, locks, and operators.
var faultsOfServer = []string{"08", "25", "40", "53", lockNotAvailable, "57"}

// withoutValues moves the server's message into the quote of an error if it may have the values of a row.
func withoutValues(err error) error {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || hasCode(err, faultsOfServer...) && !isRaised(answer) {
		return err
	}
	return target.WithQuote(fmt.Errorf("the server answers with SQLSTATE %s", answer.Code), fmt.Sprintf("%.300s", answer.Message))
}

// reason shortens the server's answer, which may quote a whole payload.
func reason(answer *pgconn.PgError) string {
	text := fmt.Sprintf("%.300s (SQLSTATE %s)", answer.Message, answer.Code)
	if answer.Detail != "" {
		text += fmt.Sprintf(": %.300s", strings.TrimSuffix(answer.Detail, "."))
	}
	return text
}
