// Package shoalpb has the protobuf messages of Shoal: what nodes send each other, what groups commit to their logs, and
// what state files and backups keep. "make proto" generates the Go code from the .proto files.
//
// Every message has the VT methods of vtprotobuf. They are generated for what is stored and
// for the calls that MQTT clients wait for; control calls are encoded by reflection.
// UnmarshalVTUnsafe aliases its input for Message and RouteChange, and copies for the others.
// internal/protoc-gen-shoal has both lists. Decoder decodes log entries with few allocations.
package shoalpb
