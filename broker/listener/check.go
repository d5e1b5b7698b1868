package listener

import (
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// Check returns the errors that Reserve would find in the files of a Listener. It opens no socket
// and changes nothing.
func Check(c Config) error {
	if c.TLS != nil {
		if _, err := readKeys(c.TLS, c.Name, c.Watch); err != nil {
			return fmt.Errorf("listener %s: %w", c.Name, err)
		}
	}
	if st, err := os.Lstat(c.Addr); c.Network == "unix" && err == nil && st.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("listener %s: %s is there and is no socket; remove it or choose another path", c.Name, c.Addr)
	}
	return nil
}

// OutdatedLists returns a warning for each revocation list in a file whose next update is overdue.
// It returns none if the file cannot be read.
func OutdatedLists(path string) (warnings []string) {
	file, _ := textfile.ReadPEM(path)
	lists, _ := parseLists(file)
	for _, l := range lists {
		if !l.NextUpdate.IsZero() && time.Now().After(l.NextUpdate) {
			warnings = append(warnings, fmt.Sprintf("%s: the revocation list of %q is out of date since %s, so the clients of this CA are refused; replace the list",
				path, l.Issuer, l.NextUpdate.Format(time.RFC3339)))
		}
	}
	return warnings
}
