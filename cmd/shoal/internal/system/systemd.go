package system

import (
	"net"
	"time"
)

// notifyTimeout limits the wait for a service manager that does not read.
const notifyTimeout = time.Second

// Notify reports a state to systemd, or to another service manager that has started the process and
// listens at a socket: sd_notify(3).
func Notify(socket, state string) error {
	c, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetWriteDeadline(time.Now().Add(notifyTimeout))
	_, err = c.Write([]byte(state))
	return err
}
