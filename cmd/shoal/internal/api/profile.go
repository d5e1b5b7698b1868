package api

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"runtime/pprof"
	"time"
)

// defaultProfileTime is how long processors are profiled unless the request says otherwise.
const defaultProfileTime = 30 * time.Second

// cpuProfile profiles this node's processors, and sends the result when it is complete.
func cpuProfile(r *request, w io.Writer) error {
	var profile bytes.Buffer
	err := pprof.StartCPUProfile(&profile)
	if r.logChange(err); err != nil {
		return fmt.Errorf("start a profile: %w", err)
	}
	select {
	case <-time.After(cmp.Or(r.query.For, defaultProfileTime)):
	case <-r.Context().Done():
	}
	pprof.StopCPUProfile()
	_, err = profile.WriteTo(w)
	return err
}

// runtimeProfile returns the function that sends one of the profiles that the runtime always has.
func runtimeProfile(name string) func(*request, io.Writer) error {
	return func(r *request, w io.Writer) error {
		err := pprof.Lookup(name).WriteTo(w, 0)
		r.logChange(err)
		return err
	}
}
