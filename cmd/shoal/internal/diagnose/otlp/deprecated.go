package otlp

import "os"

// SampleOf returns the value for Config.Sample: the configured share, unless it is only the
// default and OTEL_TRACES_SAMPLER is set.
//
// Deprecated: Set Config.SampleIsDefault.
func SampleOf(share float64, isDefault bool) float64 {
	if isDefault && os.Getenv("OTEL_TRACES_SAMPLER") != "" {
		return -1
	}
	return share
}
