package main

import (
	"net"
	"os"
	"time"
)

// notifyTimeout limits the wait for a service manager that does not read.
const notifyTimeout = time.Second

// notify reports the state of the node to systemd, or to another service manager that has
// started the process and listens: sd_notify(3).
func (d *daemon) notify(state string) {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return
	}
	c, err := net.Dial("unixgram", path)
	if err == nil {
		_ = c.SetWriteDeadline(time.Now().Add(notifyTimeout))
		_, err = c.Write([]byte(state))
		_ = c.Close()
	}
	if err != nil {
		d.log.Warn("cannot report this node's state to the service manager", "socket", path, "error", err)
	}
}
