package stops

import (
	"math/rand/v2"
	"testing"
	"time"
)

// runTrials lets connections wait at one stop, each with any number of messages, and returns how many of each have passed. The
// reader acknowledges after each message of connection 0 if period is 0, and otherwise once in each period.
func runTrials(seed uint64, connections int, period, span time.Duration) (passed []int) {
	const tick, delay = 10 * time.Millisecond, 300 * time.Millisecond
	random := rand.New(rand.NewPCG(seed, 0))
	trials, lookAt := make([]Trial, connections), make([]time.Duration, connections)
	passed = make([]int, connections)
	var finished uint64
	isAcknowledged := map[time.Duration]bool{}
	for now := tick; now < span; now += tick {
		if isAcknowledged[now] || period > 0 && now%period == 0 {
			finished++
		}
		for i := range trials {
			if lookAt[i] != 0 && now >= lookAt[i] {
				lookAt[i] = 0
				trials[i].Look(func(string) (uint64, bool) { return finished, true })
			}
			for lookAt[i] == 0 {
				passes, look := trials[i].Pass(Progress{"reader": finished}, random.Float64())
				if look > 0 {
					lookAt[i] = now + look
				}
				if passes {
					passed[i]++
				}
				if passes && i == 0 && period == 0 { // its next message follows the acknowledgement
					isAcknowledged[now+delay] = true
					break
				}
			}
		}
	}
	return passed
}

func sum(list []int) (total int) {
	for _, n := range list {
		total += n
	}
	return total
}

func TestTrialFindsTheConnectionThatTheReaderWaitsFor(t *testing.T) {
	const sensors = 100
	for seed := range uint64(10) {
		passed := runTrials(seed, 1+sensors, 0, 2*time.Minute)
		if passed[0] < 7000 || sum(passed[1:]) > 15*sensors { // 12,000 would be all
			t.Errorf("seed %d: %d results pass, and %d readings", seed, passed[0], sum(passed[1:]))
		}
	}
}

// TestTrialKeepsSensorsStopped: for a reader that is slow or hangs, and waits for nobody.
func TestTrialKeepsSensorsStopped(t *testing.T) {
	const sensors = 20
	for _, period := range []time.Duration{50 * time.Millisecond, 2 * time.Second, 5 * time.Second, time.Minute, 24 * time.Hour} {
		if passed := sum(runTrials(1, sensors, period, 20*time.Minute)); passed > 10*sensors {
			t.Errorf("with an acknowledgement in each %v, %d messages pass", period, passed)
		}
	}
}
