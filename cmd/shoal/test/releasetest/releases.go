// Package releasetest builds earlier releases of Shoal from the git history of this repository, for the tests of
// upgrades. releases.go lists them.
package releasetest

// Release is a commit that users may run.
type Release struct {
	Version, Commit string
	// The formats that the release writes. Backup is 0 if it takes no backups.
	LogEntries, DataDirectory, Backup uint32
}

// All are the releases, the oldest first. A new release is one more line.
var All = []Release{
	{Version: "0.1.0", Commit: "a7cf791a", LogEntries: 1, DataDirectory: 1},
	{Version: "0.2.0", Commit: "b64e7cde", LogEntries: 12, DataDirectory: 2, Backup: 1},
	{Version: "0.3.0", Commit: "d1e9a1cb", LogEntries: 13, DataDirectory: 2, Backup: 1},
	{Version: "0.4.0", Commit: "96a677c5", LogEntries: 14, DataDirectory: 3, Backup: 2},
	{Version: "0.5.0", Commit: "515cae30", LogEntries: 15, DataDirectory: 3, Backup: 2},
	{Version: "0.6.0", Commit: "4d5fe4f1", LogEntries: 16, DataDirectory: 3, Backup: 2},
	{Version: "0.7.0", Commit: "c7b5e7c0", LogEntries: 17, DataDirectory: 3, Backup: 2},
	{Version: "0.8.0", Commit: "84fd7c3c", LogEntries: 18, DataDirectory: 3, Backup: 2},
	{Version: "0.9.0", Commit: "9d1e86c0", LogEntries: 19, DataDirectory: 3, Backup: 3},
}

// Latest returns the newest release.
func Latest() Release { return All[len(All)-1] }

// Older returns the releases before the newest. No rolling upgrade starts from them. Only long tests build their
// programs, except that of the last.
func Older() []Release { return All[:len(All)-1] }
