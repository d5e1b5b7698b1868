// Package sim is the simulator: it runs whole nodes and their clients in one process and in
// virtual time, does to them what a seed chooses, and checks what Shoal promises. The package has
// only tests. docs/contributing.md#testing says how to run them.
//
// The broker, the cluster, raft, gRPC, memberlist and the files are the real ones. They run in a
// bubble of testing/synctest, whose clock advances when all goroutines wait. The simulator replaces
// sockets, the wait for a flush, and wall clocks, through the hooks of cluster.Config.
//
//	plan_test.go      what a seed chooses, and the course of a run
//	world_test.go     the cluster; history_test.go has what happened in it
//	machine_test.go   a node's machine and its processes; network_test.go and disk_test.go are its hardware
//	faults_test.go    what goes wrong; operator_test.go and restore_test.go have what operators do
//	client_test.go    publishers and subscribers; probes_test.go has clients that test one promise each
//	connector_test.go a connector, its operator and its checks; target_test.go has the model of its target
//	users_test.go     users of the cluster that are added, log in at all nodes, and are revoked
//	ledger_test.go    what was published and who got it: losses, duplicates, order
//	progress_test.go  when a node has to serve, and when it must not
//	settled_test.go   what has to hold in the end: replicas and accounts
//	seeds_test.go     runs seeds; scenarios_test.go shows how to write out one course of events
//
// A seed repeats the plan and the random choices, but not the order in which the runtime
// runs goroutines. So a violation may need several runs of its seed.
package sim
