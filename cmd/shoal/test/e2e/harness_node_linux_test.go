package e2e

import "syscall"

// endWithParent makes the kernel kill a child process if this process ends first.
func endWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
