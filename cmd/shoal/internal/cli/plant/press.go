package plant

import (
	"math"
	"math/rand/v2"
	"time"
)

// The states of a press. The broker publishes offline, as the press's Will.
const (
	running    = "running"
	changeover = "changeover"
	fault      = "fault"
	offline    = "offline"
)

// Temperatures of the oil, in °C.
const (
	hallTemp    = 22
	alarmTemp   = 80
	restartTemp = 55
	cloggedTemp = 100 // what the oil would reach without its cooler
)

// press is the model of a hydraulic press. It uses no clock: each step is one second.
type press struct {
	random            *rand.Rand
	workTemp, workRPM float64 // what the press settles at while it runs

	steps     int
	state     string
	pause     int     // remaining steps of a changeover
	wear      float64 // of the tool, from 0 to 1
	isClogged bool    // the cooler does not work, so the oil overheats
	temp, rpm float64
	strokes   float64
}

// newPress returns a press in the middle of its work. The first one overheats within half a minute,
// so that a new user sees an alarm.
func newPress(number int, random *rand.Rand) *press {
	p := &press{random: random, state: running, wear: random.Float64() * 0.7, isClogged: number == 0}
	p.workTemp, p.workRPM = 56+2.5*float64(number%6), 1200+60*float64(number%6)
	p.temp, p.rpm = p.workTemp, p.workRPM
	return p
}

// reading is the payload of a press's topic "data".
type reading struct {
	Time time.Time `json:"time"`
	// Seq counts the readings, so that a reader can find lost and repeated ones.
	Seq       int     `json:"seq"`
	Temp      float64 `json:"temp"`      // °C
	Pressure  float64 `json:"pressure"`  // bar
	Vibration float64 `json:"vibration"` // mm/s
	Motor     motor   `json:"motor"`
	Parts     int     `json:"parts"`
}

type motor struct {
	RPM   int     `json:"rpm"`
	Power float64 `json:"power"` // kW
}

// step advances the press by a second, and returns what its sensors measure.
func (p *press) step(at time.Time) reading {
	p.steps++
	p.changeState()
	temp, rpm := float64(hallTemp), 0.0
	if p.state == running {
		temp, rpm = p.workTemp+4*p.wear, p.workRPM
		if p.isClogged {
			temp = cloggedTemp
		}
		p.wear += p.random.Float64() / 120
		p.strokes += p.rpm / 3000
	}
	p.temp += (temp-p.temp)/30 + p.noise(0.15)
	p.rpm += (rpm - p.rpm) / 3
	load := p.rpm / p.workRPM
	cycle := math.Sin(p.strokes)
	return reading{
		Time: at.UTC().Truncate(time.Millisecond), Seq: p.steps, Temp: round(p.temp),
		Pressure:  round(load * (180 + 12*cycle + p.noise(2))),
		Vibration: round(load * (1.8 + 3*p.wear*p.wear + p.noise(0.15))),
		Motor:     motor{RPM: int(load * (p.workRPM + p.noise(6))), Power: round(load * (p.workRPM/40 + 2*cycle + p.noise(0.4)))},
		Parts:     int(p.strokes),
	}
}

func (p *press) changeState() {
	switch {
	case p.state == running && p.temp >= alarmTemp:
		p.state, p.isClogged = fault, false
	case p.state == running && p.wear >= 1:
		p.state, p.pause, p.wear = changeover, 10+p.random.IntN(10), 0
	case p.state == running:
		p.isClogged = p.isClogged || p.random.IntN(900) == 0
	case p.state == fault && p.temp <= restartTemp:
		p.state = running
	case p.state == changeover:
		if p.pause--; p.pause == 0 {
			p.state = running
		}
	}
}

// noise returns a random number between -size and size, mostly near 0.
func (p *press) noise(size float64) float64 { return size * (p.random.Float64() - p.random.Float64()) }

func round(x float64) float64 { return math.Round(x*10) / 10 }
