// Package sim is the simulator, a randomized test of whole clusters. It runs nodes and their clients in one process and
// in virtual time, injects the faults that a seed chooses, and checks what Shoal promises. The package has only tests.
// docs/contributing.md#testing says how to run them.
//
// The servers, the clients and the checker of messages are those of package servertest.
//
//	swarm_test.go     what a seed draws; keys_test.go says which keys it does not, and why
//	plan_test.go      the course of a run
//	plain_test.go     the rules of a single broker, by which all clients are judged; wire_test.go records their packets
//	limits_test.go    when a full queue is an excuse; qos0_rules_test.go judges each delivery with QoS 0
//	exceptions_test.go what the checks allow beyond that, in the words of the manual
//	plant_test.go     devices and their habits; controller_test.go has their publisher
//	qos0_test.go      readers of QoS 0 that are slow, hang or go offline
//	commands_test.go  an operator's commands about devices, and whether they work and tell the truth
//	archive_test.go   a connector that the operator edits
//	world_test.go     the cluster; machine_test.go starts and ends its nodes
//	faults_test.go    what goes wrong; operator_test.go and restore_test.go have what operators do
//	load_test.go      publishers and subscribers; probes_test.go has clients that test one promise each
//	connector_test.go a connector, its operator and its checks; target_test.go has the model of its target
//	histories_test.go histories of messages and queries; histories_readers_test.go has their replays
//	neighbours_test.go small disks, and sessions that want more than their share
//	waits_test.go     users and tenants in a shortage; waits_rules_test.go says who may wait, and waits_clients_test.go has the clients
//	snapshots_test.go volumes that are copied at different times, and all restored
//	hiccup_test.go    pauses of one node or of the whole network, which must close no connection
//	habits_test.go    applications that make mistakes, with applications_test.go and skipper_test.go
//	users_test.go     users of the cluster that are added, log in at all nodes, and are revoked
//	progress_test.go  when a node has to serve, and when it must not; judge_test.go applies that to a connection
//	settled_test.go   what has to hold in the end: replicas and accounts
//	seeds_test.go     runs fixed seeds; search_test.go runs many with flags_test.go, and history_test.go keeps what has failed
//	scenarios_test.go shows how to write out one course of events
//
// A seed repeats the plan and the random choices, but not the order in which the runtime
// runs goroutines. So a violation may need several runs of its seed: see -repeat.
package sim
