// Package field reads one value of a message as people's devices write it: a number with a decimal comma, a time in
// a format of their own, or a path to a value in JSON. Connectors and histories both use it, so they agree on what a value means.
package field
