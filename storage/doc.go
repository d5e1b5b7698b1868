// Package storage keeps a node's raft logs and state on its disk. For each raft group it gives package raftgroup a
// GroupLog, which is raft's log store and stable store, and a StateFile, into which the state machine writes its
// checkpoints. It owns these files of the data directory:
//
//	lock               flock'd while a process uses the directory; holds its pid
//	identity           which node and cluster this directory belongs to: see Identity
//	log.db or log.seg  the raft log and stable values of all groups: see Log and LogEngine
//	state-<group>.db   one group's state as of its last checkpoint: see StateFile
//	parts-<group>/     the immutable files of that state's long queues and histories: see SpoolRows and Parts
//	tainted            says why the disk must not be used any more
//	aside-<time>/      the files of a bad disk, never read again: see MoveAside
//
// The package knows nothing of MQTT, of other nodes, or of when raft groups start and stop.
// Of hashicorp/raft it uses only the interfaces that it implements.
//
// Package durable has what all these files share: how to write them, and how to find damage.
//
// # What is assumed of a disk, what is promised
//
// The package assumes three things. Data that was fsynced stays. A sector of 512 bytes is
// written whole or not at all. Data that was not fsynced may be lost in part. Then a change
// that a method has reported as done is complete after a crash. A change that was not yet
// reported is there completely or not at all.
//
// If a disk breaks these assumptions (a flipped bit, a lost or an old page), the package
// finds the damage before raft sees the contents: opening a file reads all of it, see
// checkLog, readSegLog and checkState. The package refuses a bad disk with a *BadDiskError and never
// changes or erases it. Parts are the exception: they are checked when they are read, and a
// bad one is replaced alone.
//
// Two kinds of damage look like a crash before the last commit, and are not found. One is damage of
// the last commit of a segment log, if the power also failed within a second after it. The other is
// a disk that returns the older contents of the page that records the last commit: bbolt's meta
// page, or the head of a segment log together with its end.
//
// After the first write or fsync that fails, the directory is no longer used: it is marked as
// tainted, Options.OnFatal is called once, and all later writes get the same error. An
// operating system may drop the pages of a failed fsync, so a second attempt would prove
// nothing. A write that fails because the disk is full also ends the use, but leaves no mark:
// nodes with equal disks fill them at the same time, and all must be able to start again when
// there is space.
//
// # Goroutines and locks
//
// A Log owns one goroutine, the committer. OpenLog starts it, and Close waits for it.
// Everything else runs on the caller's goroutine. All methods may be called concurrently
// unless they say otherwise. Lock order: StateFile.writeMu, stateReader.mu, Parts.namesMu,
// Parts.mu. Log.mu comes before GroupLog.mu, and no other lock is taken under these two.
package storage
