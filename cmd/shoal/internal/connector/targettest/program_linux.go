package targettest

import (
	"os"
	"os/exec"
	"syscall"
)

// nobody is the user and the group without rights.
const nobody = 65534

// endWithTest makes the kernel kill the process if the test crashes.
func endWithTest(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}

// DropRoot makes a command run as nobody, if the test runs as root.
func DropRoot(cmd *exec.Cmd) {
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
}

// HandOver gives a file to the user of DropRoot.
func HandOver(path string) error {
	if os.Getuid() != 0 {
		return nil
	}
	return os.Chown(path, nobody, nobody)
}
