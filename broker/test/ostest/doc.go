// Package ostest tells tests which code is built. runtime.GOOS does not: the build tag portable selects
// the code of other systems on Linux.
package ostest
