package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// signalCommand sends a signal to the node of a pod on this machine.
	signalCommand = "signal"
	waitCommand   = "wait"
)

func init() {
	commands[signalCommand] = signalPod
	commands[waitCommand] = func([]string) int { time.Sleep(1000 * time.Hour); return 0 }
}

// signalPod gets KILL or STOP and the UID of a pod. The first process is that of the
// machine, as the pod that runs this sees it.
func signalPod(args []string) int {
	signals := map[string]syscall.Signal{"KILL": syscall.SIGKILL, "STOP": syscall.SIGSTOP}
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	sent := 0
	for _, dir := range dirs {
		groups, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
		command, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		ofPod := strings.Contains(strings.ReplaceAll(string(groups), "_", "-"), args[1])
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil && ofPod && strings.Contains(string(command), "\x00serve\x00") {
			fmt.Println(pid, syscall.Kill(pid, signals[args[0]]))
			sent++
		}
	}
	if sent == 0 {
		fmt.Fprintln(os.Stderr, "no process of that pod")
		return 1
	}
	return 0
}
