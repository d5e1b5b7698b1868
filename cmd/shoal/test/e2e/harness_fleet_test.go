package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

const fleetCommand = "run-fleet"

func init() { commands[fleetCommand] = runFleet }

// startFleet runs devices of importDevices in a process of their own, because one process may have too few file
// descriptors for all. secrets has their secrets by their numbers. publish connects those that are offline, and
// returns when each has published a message.
func startFleet(t *testing.T, addr string, secrets map[int]string) (publish func()) {
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self, fleetCommand, addr)
	cmd.SysProcAttr, cmd.Stderr = endWithParent(), os.Stderr
	orders, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	done := bufio.NewScanner(out)
	return func() {
		t.Helper()
		must(t, json.NewEncoder(orders).Encode(secrets))
		if !done.Scan() {
			t.Fatal("the fleet has failed")
		}
	}
}

// runFleet is the process of startFleet. It answers each order on its input with a line.
func runFleet(args []string) int {
	const workers = 100
	var wires []*wire
	var secrets map[int]string
	for orders := json.NewDecoder(os.Stdin); orders.Decode(&secrets) == nil; fmt.Println("done") {
		numbers := slices.Sorted(maps.Keys(secrets))
		if wires == nil {
			wires = make([]*wire, len(numbers))
		}
		errs := make([]error, workers)
		var all sync.WaitGroup
		for worker := range workers {
			all.Go(func() {
				for i := worker; i < len(numbers) && errs[worker] == nil; i += workers {
					errs[worker] = comeAgain(func() (err error) {
						wires[i], err = publishAsDevice(wires[i], args[0], numbers[i], secrets[numbers[i]])
						return err
					})
				}
			})
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return 0
}

// publishAsDevice publishes on w, or on a new connection if w is nil. It returns the connection unless that has failed.
func publishAsDevice(w *wire, addr string, i int, secret string) (_ *wire, err error) {
	if w == nil {
		if w, err = connectDevice(addr, i, secret); err != nil {
			return nil, err
		}
	}
	if _, err = ask[*packet.Ack](w, &packet.Publish{Topic: deviceTopic(i), QoS: 1, PacketID: 1}, patience); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

func deviceTopic(i int) []byte { return []byte("devices/" + deviceName(i) + "/data") }
