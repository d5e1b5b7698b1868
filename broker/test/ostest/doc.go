// Package ostest tells a test whether the code for Linux is built, or that for other systems. runtime.GOOS cannot tell,
// because the build tag portable selects the code for other systems on Linux too.
package ostest
