package logformat

// Features says which of the newest features a cluster has. It gets one when all its nodes understand it.
// What OldestWritten has needs no field here, because no node serves at a lower version.
type Features struct {
	Shortages   bool // queues have the policy auto, and leaders stop the publishers of those that have no room
	JudgesWills bool // a connection may tell its shard what the login service says about its Will
	Reserves    bool // a connector may change the reserve of its queue while it runs
	Applies     bool // users, groups, histories and connectors say which apply manages them, and the directory keeps limits
	Tenants     bool // the directory keeps tenants
	Replays     bool // an operator may replay a range of a history into a session
	Erases      bool // operators may erase the messages of some topics
	BackupFiles bool // the files of tails and histories travel through a backup as they are
}

// FeaturesOf returns the features of a format.
func FeaturesOf(format uint32) Features {
	return Features{
		Shortages:   format >= FormatShortages,
		JudgesWills: format >= FormatShortages,
		Reserves:    format >= FormatShortages,
		Tenants:     format >= FormatShortages,
		Applies:     format >= FormatShortages,
		Replays:     format >= FormatShortages,
		Erases:      format >= FormatShortages,
		BackupFiles: format >= FormatShortages,
	}
}
