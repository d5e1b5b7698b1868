package operate

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// ownZones returns the zones as time/tzdata has them. Unlike a system's files, they give later years only as a rule.
func ownZones(t *testing.T) (zones []*time.Location) {
	root, err := exec.Command("go", "env", "GOROOT").Output() // a test that is built with -trimpath does not know it
	if err != nil {
		t.Fatal(err)
	}
	files, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	isKnown := map[string]bool{} // many names are aliases
	for _, file := range files.File {
		data, err := fs.ReadFile(files, file.Name)
		if err != nil {
			t.Fatal(err)
		}
		zone, err := time.LoadLocationFromTZData(file.Name, data)
		if err != nil {
			t.Fatal(err)
		}
		if !isKnown[string(data)] {
			zones, isKnown[string(data)] = append(zones, zone), true
		}
	}
	return zones
}

// TestIntervalsInAllZones: without --since, and around each change of the clocks, a reading is counted in the interval
// that somebody who watches the clocks would name.
//
//test:norace
func TestIntervalsInAllZones(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a second")
	}
	t.Parallel()
	random, changes := rand.New(rand.NewPCG(1, 2)), 0
	lengths := []time.Duration{1, 2, 3, 4, 6, 8, 20, 32, 96, 192}
	for _, zone := range ownZones(t) {
		now := time.Date(2029, 6, 1, 0, 0, 0, 0, zone)
		for at := time.Date(2020, 1, 10, 0, 0, 0, 0, zone); at.Before(now); at = at.Add(24 * time.Hour) {
			if offsetOf(at) != offsetOf(at.Add(24*time.Hour)) {
				changes++
			} else if at.YearDay() != 366 {
				continue
			}
			length, align := quarterHour*lengths[random.IntN(len(lengths))], fmt.Sprintf("%02d:%02d", random.IntN(4), 15*random.IntN(4))
			l, part, err := new(historyQuery).intervals(length, align, now)
			if err == nil {
				err = watchClocks(l, part, at.Add(-length), at.Add(30*time.Hour+length))
			}
			if err != nil {
				t.Fatalf("TZ=%s --interval %v --align %s: %v", zone, length, align, err)
			}
		}
	}
	if changes < 1000 {
		t.Errorf("only %d changes of the clocks", changes)
	}
}

const quarterHour = 15 * time.Minute

// watchClocks compares l with a model: an interval begins when the clocks reach or skip its time. Only those of up to
// an hour begin again when that time repeats.
func watchClocks(l localIntervals, part time.Duration, since, until time.Time) error {
	step := min(part, quarterHour) // a few zones change at odd minutes
	var want time.Time
	reached := onClocks(since)
	for at := since.Add(step); at.Before(until); at = at.Add(step) {
		if l.length <= time.Hour {
			reached = min(reached, onClocks(at)-step)
		}
		for reached < onClocks(at) {
			if reached += step; reached%l.length == l.phase {
				want = at
			}
		}
		for _, reading := range []time.Time{at, at.Add(step - 1)} {
			if got := l.startOf(reading.Add(-time.Duration(reading.UnixNano()) % part)); !want.IsZero() && !got.Equal(want) {
				return fmt.Errorf("%v counts from %v, want %v", reading, got.In(l.zone), want)
			}
		}
	}
	return nil
}
