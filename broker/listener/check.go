package listener

import (
	"fmt"
	"io/fs"
	"os"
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
