// Package portability has only tests. They fail if code does not compile for one of the systems that Shoal
// is built for. They check types instead of building, which would take minutes for each system.
package portability
