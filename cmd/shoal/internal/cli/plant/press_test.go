package plant

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// TestPressesAreBelievable: for a day, the values stay in their ranges and do not jump, and a press
// that stands makes no parts.
func TestPressesAreBelievable(t *testing.T) {
	for number := range Presses {
		p := newPress(number, rand.New(rand.NewPCG(uint64(number), 1)))
		last, steps := p.step(time.Time{}), map[string]int{}
		for range 24 * 3600 {
			r := p.step(time.Time{})
			steps[p.state]++
			inRange := r.Temp > hallTemp && r.Temp < alarmTemp+2 && r.Pressure >= 0 && r.Pressure < 200 &&
				r.Vibration >= 0 && r.Vibration < 6 && r.Motor.RPM >= 0 && r.Motor.RPM < 1600 && r.Motor.Power >= 0
			follows := r.Seq == last.Seq+1 && math.Abs(r.Temp-last.Temp) < 3 && r.Parts >= last.Parts && (p.state == running || r.Parts == last.Parts)
			if !inRange || !follows {
				t.Fatalf("press %d is %s: %+v after %+v", number, p.state, r, last)
			}
			last = r
		}
		if steps[running] < 5*(steps[changeover]+steps[fault]) || steps[changeover] == 0 || steps[fault] == 0 {
			t.Errorf("press %d has spent its day like this: %v", number, steps)
		}
	}
}

func TestFirstAlarmComesSoon(t *testing.T) {
	for seed := range uint64(100) {
		p := newPress(0, rand.New(rand.NewPCG(seed, 1)))
		for p.state != fault {
			if p.step(time.Time{}).Seq > 30 {
				t.Fatalf("seed %d: no alarm in half a minute: %+v", seed, p)
			}
		}
	}
}
