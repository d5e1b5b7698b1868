package nodecmd

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
)

// childStopTimeout is how long a node may take to drain and close. Then it is killed.
const childStopTimeout = 40 * time.Second

// childEnv marks a child process. The child's standard input is a pipe that closes when its parent ends.
const childEnv = "_SHOAL_DEV_CHILD"

// child is a running node of shoal dev.
type child struct {
	cmd  *exec.Cmd
	done chan error // receives the result of Wait once
}

// startChild starts the program as a process that ends when this one does. Ctrl-C in the
// terminal reaches only this process, which then stops the child itself.
func startChild(program string, args []string, log io.Writer) (*child, error) {
	c := &child{cmd: exec.Command(program, args...), done: make(chan error, 1)}
	c.cmd.Stdout, c.cmd.Stderr = log, log
	c.cmd.SysProcAttr = system.ChildAttr()
	c.cmd.Env = append(os.Environ(), childEnv+"=1")
	if _, err := c.cmd.StdinPipe(); err != nil { // Wait closes it, or the end of this process
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	go func() { c.done <- c.cmd.Wait() }()
	return c, nil
}

// StopWithParent calls stop when the process that has called startChild is gone, however it ended.
// In other processes it does nothing.
func StopWithParent(stop func()) {
	if os.Getenv(childEnv) == "" {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
}

func (c *child) pid() int { return c.cmd.Process.Pid }

// wait waits until the process has ended. If ctx ends first, wait stops the process. killed
// reports whether a signal ended it.
func (c *child) wait(ctx context.Context) (killed bool, err error) {
	select {
	case err = <-c.done:
	case <-ctx.Done():
		err = c.stop()
	}
	if e := (*exec.ExitError)(nil); errors.As(err, &e) {
		status, ok := e.Sys().(syscall.WaitStatus)
		return ok && status.Signaled(), err
	}
	if err == nil {
		err = errors.New("exit status 0")
	}
	return false, err
}

func (c *child) stop() error {
	if err := c.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return <-c.done // the process has ended already
	}
	// A suspended process handles SIGTERM only after SIGCONT.
	system.Resume(c.cmd.Process)
	select {
	case err := <-c.done:
		return err
	case <-time.After(childStopTimeout):
	}
	if err := c.cmd.Process.Kill(); err != nil {
		return errors.Join(err, <-c.done)
	}
	return <-c.done
}
